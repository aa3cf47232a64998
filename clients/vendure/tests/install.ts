/**
 * Installs packed plugins and clients into empty projects, and sells one order with each pair.
 *
 * The variable TARBALLS names the folder of today's files, and FIRST_TARBALLS that of 0.1.0.
 * Anybody could publish a `holdfast-client`, so no installation may ask a registry for one.
 */

import { Client } from "holdfast-client";
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";

import { Buyer } from "../example/api";
import { Child, listen, stopAll, temporaryFolder, until } from "../example/processes";
import { Shop } from "../example/shop";

const PLUGIN = join(__dirname, "../..");
const TODAY = versionOf(PLUGIN);
const FIRST = "0.1.0";
/** The projects link to the copies that the test's server loads. */
const PEERS = ["@nestjs/common", "@vendure/core", "typeorm"];

let shop: Shop;

function versionOf(folder: string): string {
  const manifest = readFileSync(join(folder, "package.json"), "utf8");
  return (JSON.parse(manifest) as { version: string }).version;
}

function tarball(name: "client" | "vendure", version: string): string {
  const variable = version === FIRST ? "FIRST_TARBALLS" : "TARBALLS";
  const folder = process.env[variable];
  assert(folder, `set ${variable}, as \`make test-vendure-install\` does`);
  return resolve(folder, `holdfast-${name}-${version}.tgz`);
}

/** A Vendure project, with a registry of its own that has no package. */
class Project {
  private readonly folder = temporaryFolder("project");
  private readonly requests: string[] = [];
  private registry = "";

  static async create(): Promise<Project> {
    const project = new Project();
    const registry = createServer((request, response) => {
      project.requests.push(request.url ?? "");
      response.writeHead(404).end("{}");
    });
    project.registry = await listen(registry);
    writeFileSync(join(project.folder, "package.json"), "{}");
    await project.install(...PEERS.map((peer) => join(PLUGIN, "node_modules", peer)));
    return project;
  }

  /** Runs a command of the shell, which must succeed without a request to the registry. */
  async run(command: string, ...words: string[]): Promise<void> {
    const env = {
      PATH: process.env.PATH,
      HOME: this.folder,
      npm_config_registry: this.registry,
      npm_config_audit: "false",
      npm_config_ignore_scripts: "true",
      npm_config_update_notifier: "false",
    };
    await new Child(["sh", "-c", command, "sh", ...words], { cwd: this.folder, env }).succeeds();
    assert.deepEqual(this.requests, [], `\`${command}\` has asked the registry`);
  }

  install(...sources: string[]): Promise<void> {
    return this.run('npm install "$@"', ...sources);
  }

  /** Checks the installed versions, and sells an item's last unit through them. */
  async sell(versions: { plugin: string; client: string }): Promise<void> {
    const build = join(this.folder, "node_modules/holdfast-vendure");
    assert.equal(versionOf(build), versions.plugin);
    assert.equal(versionOf(join(this.folder, "node_modules/holdfast-client")), versions.client);

    await shop.addPlugin({}, { build });
    const variant = await shop.admin.createVariant(1);
    const buyer = await new Buyer(shop.url(0)).fill({ [variant]: 1 });
    assert.equal((await buyer.checkOut()).state, "PaymentSettled", shop.logs);
    const client = new Client(shop.cluster.urls);
    await until("Holdfast has the sale", async () => {
      const [stock] = (await client.stock([`vendure/${variant}/1`])).values();
      return stock?.sold === 1;
    });
  }
}

before(async () => {
  shop = await Shop.open();
});

after(stopAll);

test("today's plugin sells with today's client", async () => {
  const project = await Project.create();
  await project.install(tarball("client", TODAY), tarball("vendure", TODAY));
  await project.sell({ plugin: TODAY, client: TODAY });
});

test("the plugin and the client of 0.1.0 sell on today's nodes", async () => {
  const project = await Project.create();
  await project.install(tarball("client", FIRST), tarball("vendure", FIRST));
  await project.sell({ plugin: FIRST, client: FIRST });
});

test("a shop on 0.1.0 can upgrade the plugin alone", async () => {
  const project = await Project.create();
  await project.install(tarball("client", FIRST), tarball("vendure", FIRST));
  await project.install(tarball("vendure", TODAY));
  await project.sell({ plugin: TODAY, client: FIRST });
});

test("a shop on 0.1.0 can upgrade the client alone, with the README's override", async () => {
  const readme = readFileSync(join(PLUGIN, "README.md"), "utf8");
  const [override] = /^npm pkg set .*$/m.exec(readme) ?? [];
  assert(override, "the README has no override");

  const project = await Project.create();
  await project.install(tarball("client", FIRST), tarball("vendure", FIRST));
  await project.run(override);
  await project.install(tarball("client", TODAY));
  // Without the override, only a later installation asks the registry.
  await project.run("npm install && npm ci");
  await project.sell({ plugin: FIRST, client: TODAY });
});

test("a shop on 0.1.0 can upgrade both at once", async () => {
  const project = await Project.create();
  await project.install(tarball("client", FIRST), tarball("vendure", FIRST));
  await project.install(tarball("client", TODAY), tarball("vendure", TODAY));
  await project.run("npm install && npm ci");
  await project.sell({ plugin: TODAY, client: TODAY });
});
