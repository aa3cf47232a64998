// Prints the members of each type that the TypeScript client exports, including inherited ones.
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const ts = require("../../.ci/node_modules/typescript");
const file = require.resolve("../typescript/holdfast.ts");
const program = ts.createProgram([file], { lib: ["lib.es5.d.ts"], types: [] });
const checker = program.getTypeChecker();
const types = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)));
const members = (type) => checker.getDeclaredTypeOfSymbol(type).getProperties().map((m) => m.name);
console.log(JSON.stringify(Object.fromEntries(types.map((it) => [it.name, members(it)]))));
