/** Child processes and a temporary folder, which end with this process, also after Ctrl-C. */

import { ChildProcess, execFile, spawn, SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { AddressInfo, createServer, Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

const START_MS_MAX = 300_000;
/** Ends a wait that would last for ever. The variable WAIT_MS makes a failing test end sooner. */
export const WAIT_MS_MAX = Number(process.env.WAIT_MS ?? 120_000);

const running = new Set<Child>();
const folders: string[] = [];
let stopping: Promise<void> | undefined;

/** The folder for one server's files. */
export function temporaryFolder(name: string): string {
  const folder = mkdtempSync(join(tmpdir(), `vendure-${name}-`));
  folders.push(folder);
  return folder;
}

export class Child {
  /** The end of its output. */
  output = "";
  private readonly process: ChildProcess;
  private readonly ended: Promise<unknown>;

  constructor(
    command: string[],
    options: SpawnOptions,
    private readonly stopSignal: NodeJS.Signals = "SIGKILL",
  ) {
    if (stopping) throw new Error("interrupted");
    this.process = spawn(command[0] ?? "", command.slice(1), { ...options, stdio: "pipe" });
    const keep = (text: unknown) => (this.output = (this.output + String(text)).slice(-200_000));
    this.process.stdout?.on("data", keep);
    this.process.stderr?.on("data", keep);
    this.ended = once(this.process, "close")
      .catch(keep)
      .finally(() => running.delete(this));
    running.add(this);
  }

  get isRunning(): boolean {
    return running.has(this);
  }

  /** Waits for a server's start, and fails at once if it has ended. */
  async ready(name: string, isReady: () => unknown): Promise<void> {
    const hasStarted = () => {
      if (this.isRunning) return isReady();
      throw new Error(`${name} has ended:\n${this.output}`);
    };
    await until(`${name} starts`, hasStarted, START_MS_MAX);
  }

  /** Waits for the end of a command. */
  async succeeds(): Promise<void> {
    await this.ended;
    if (this.process.exitCode === 0) return;
    throw new Error(`${this.process.spawnfile} failed: ${this.output}`);
  }

  signal(signal: NodeJS.Signals): void {
    this.process.kill(signal);
  }

  async kill(signal = this.stopSignal): Promise<void> {
    this.process.kill(signal);
    await this.ended;
  }
}

export function stopAll(): Promise<void> {
  return (stopping ??= (async () => {
    await Promise.all([...running].map((child) => child.kill()));
    for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  })());
}

let interrupted = false;
export const isInterrupted = (): boolean => interrupted;

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  process.on(signal, () => {
    interrupted = true;
    void stopAll().finally(() => process.exit(130));
  });
}

/** Returns a command's output, and rejects unless the command succeeds. */
export async function run(command: string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  return (await promisify(execFile)(command[0] ?? "", command.slice(1), { env })).stdout;
}

export function succeeds(task: Promise<unknown>): Promise<boolean> {
  return task.then(
    () => true,
    () => false,
  );
}

export async function until(
  condition: string,
  holds: () => unknown,
  ms = WAIT_MS_MAX,
): Promise<void> {
  const deadline = performance.now() + ms;
  while (!(await holds())) {
    if (stopping) throw new Error("interrupted");
    if (performance.now() > deadline) throw new Error(`not in ${ms} ms: ${condition}`);
    await setTimeout(50);
  }
}

/** Starts a server on a free loopback port, and returns its URL. */
export async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}
