/** A temporary PostgreSQL server on a free loopback port. */

import { randomUUID } from "node:crypto";
import { chownSync, existsSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";

import { Child, freePorts, run, succeeds, temporaryFolder } from "./processes";

const DEBIAN = "/usr/lib/postgresql";
const NOBODY = 65_534;

export interface Postgres {
  host: string;
  port: number;
  user: string;
  password: string;
  database: string;
}

export async function startPostgres(): Promise<Postgres> {
  const debian = existsSync(DEBIAN) ? readdirSync(DEBIAN).map((it) => join(DEBIAN, it, "bin")) : [];
  const paths = [...(process.env.PATH ?? "").split(delimiter), ...debian.reverse()];
  const initdb = paths.map((path) => join(path, "initdb")).find((file) => existsSync(file));
  if (!initdb) throw new Error("initdb was not found: install the PostgreSQL server");
  const bin = dirname(realpathSync(initdb));

  const cwd = temporaryFolder("postgres");
  const [host, password, [port = 0]] = ["127.0.0.1", randomUUID(), await freePorts(1)];
  writeFileSync(join(cwd, "password"), password);
  // PostgreSQL refuses to run as root.
  const owner = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : undefined;
  if (owner) for (const path of [cwd, join(cwd, "password")]) chownSync(path, NOBODY, NOBODY);
  const options = { ...owner, cwd, env: {} };
  const init = ["-NEUTF8", "-Upostgres", "-Apassword", "--pwfile=password", "db"];
  await new Child([join(bin, "initdb"), ...init], options, "SIGTERM").succeeds();

  const settings = [`--port=${port}`, `--listen_addresses=${host}`, "--unix_socket_directories="];
  // The database is thrown away, so -F spares the waits for the disk.
  const server = new Child([join(bin, "postgres"), "-FDdb", ...settings], options, "SIGQUIT");
  const probe = [join(bin, "pg_isready"), `--host=${host}`, `--port=${port}`];
  await server.ready("PostgreSQL", () => succeeds(run(probe)));
  return { host, port, user: "postgres", password, database: "postgres" };
}
