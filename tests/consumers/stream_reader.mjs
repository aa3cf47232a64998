// Follows a stream with the EventSource of a package: `node stream_reader.mjs PACKAGE URL`.
// Prints the name and data of each message as a line of JSON. It never reconnects by itself.
import { createRequire } from "node:module";

const [library, url] = process.argv.slice(2);
const { EventSource } = createRequire(new URL("../../.ci/", import.meta.url))(library);
const source = new EventSource(url);
const print = (message) => console.log(JSON.stringify([message.type, JSON.parse(message.data)]));
source.onmessage = print;
source.addEventListener("position", print);
source.addEventListener("problem", print);
// Keeps the process alive while a package waits to reconnect.
setInterval(() => {}, 60_000);
