/** Transactions and locks. The locks of orders and variants end with their transaction. */

import { Injectable } from "@nestjs/common";
import { ID, RequestContext, TransactionalConnection } from "@vendure/core";
import { DataSource, EntityManager } from "typeorm";
import type { PostgresConnectionOptions } from "typeorm/driver/postgres/PostgresConnectionOptions";
import type { PostgresDriver } from "typeorm/driver/postgres/PostgresDriver";

import { createBaselines } from "./baseline";
import { pause } from "./pause";
import { HoldfastClaim, TABLES } from "./tables";

const CONNECTIONS_MAX = 6;
/** Ends every wait for a lock. It exceeds the default time of one call to Holdfast. */
const LOCK_WAIT_MS = 15_000;
const LOCK_POLL_MS = 50;

@Injectable()
export class Database {
  /**
   * A pool of the plugin's own. With Vendure's, a crowd of requests would each keep one connection
   * and wait for a second.
   */
  private readonly pool: DataSource;

  constructor(private readonly connection: TransactionalConnection) {
    const options = connection.rawConnection.options as PostgresConnectionOptions;
    this.pool = new DataSource({
      ...options,
      extra: { ...(options.extra as object), max: CONNECTIONS_MAX },
      connectTimeoutMS: 2 * LOCK_WAIT_MS,
      subscribers: [],
      migrations: [],
      synchronize: false,
      migrationsRun: false,
      dropSchema: false,
    });
  }

  async open(): Promise<void> {
    await this.pool.initialize();
    try {
      await this.aside(async (db) => {
        const paths = TABLES.map((table) => this.pool.getMetadata(table).tablePath);
        if ((await db.queryRunner?.getTables(paths))?.length !== paths.length) {
          throw new Error(
            `HoldfastPlugin needs the tables ${paths.join(", ")}. ` +
              "Generate and run a migration: npx vendure migrate",
          );
        }
        await lock(db, "table", "baseline");
        await createBaselines(db);
      });
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    if (this.pool.isInitialized) await this.pool.destroy();
  }

  /** The size of Vendure's own pool, and the number of requests that wait for a connection. */
  get shopPool(): { size: number; waiting: number } {
    const driver = this.connection.rawConnection.driver as PostgresDriver;
    const pool = driver.master as { options: { max: number }; waitingCount: number };
    return { size: pool.options.max, waiting: pool.waitingCount };
  }

  /** Commits each statement at once, whatever becomes of the request's transaction. */
  get outside(): EntityManager {
    return this.pool.manager;
  }

  /** Runs `task` in a transaction of the plugin's own. */
  aside<T>(task: (db: EntityManager) => Promise<T>): Promise<T> {
    return this.pool.transaction(async (db) => {
      await db.query(`SET LOCAL lock_timeout = ${LOCK_WAIT_MS}`);
      return task(db);
    });
  }

  /** Runs `task` in the request's transaction, or in a new one if the request has none. */
  inside<T>(
    ctx: RequestContext,
    task: (db: EntityManager, ctx: RequestContext) => Promise<T>,
  ): Promise<T> {
    const managerOf = (it: RequestContext) =>
      this.connection.getRepository(it, HoldfastClaim).manager;
    const db = managerOf(ctx);
    if (db.queryRunner?.isTransactionActive) return task(db, ctx);
    return this.connection.withTransaction(ctx, (own) => task(managerOf(own), own));
  }
}

/** Runs `task`. Undoes its changes and frees its locks if it fails, or unless `keeps` agrees. */
export async function tentatively<T>(
  db: EntityManager,
  task: () => Promise<T>,
  keeps: (result: T) => boolean = () => true,
): Promise<T> {
  await db.query("SAVEPOINT holdfast");
  let isKept = false;
  try {
    const result = await task();
    isKept = keeps(result);
    return result;
  } finally {
    await db.query(`${isKept ? "" : "ROLLBACK TO holdfast; "}RELEASE holdfast`);
  }
}

/** Limits each of the task's waits for a row. A timeout aborts the transaction or savepoint. */
export async function withLockLimit<T>(db: EntityManager, task: () => Promise<T>): Promise<T> {
  const [before] = await db.query<[{ lock_timeout: string }]>("SHOW lock_timeout");
  if (before.lock_timeout !== "0") return task();
  await db.query(`SET LOCAL lock_timeout = ${LOCK_WAIT_MS}`);
  const result = await task();
  await db.query("SET LOCAL lock_timeout = 0");
  return result;
}

type Subject = "order" | "variant" | "table";

/** Rejects after `LOCK_WAIT_MS` or when `givesUp` says so. The transaction stays usable. */
export async function lock(
  db: EntityManager,
  subject: Subject,
  id: ID,
  givesUp = () => false,
): Promise<void> {
  const deadline = performance.now() + LOCK_WAIT_MS;
  while (!(await tryLock(db, subject, id))) {
    if (givesUp() || performance.now() > deadline) {
      throw new Error(`another transaction keeps the lock of ${subject} ${id}`);
    }
    await pause(LOCK_POLL_MS);
  }
}

/** Returns false if another transaction has the lock. */
export async function tryLock(db: EntityManager, subject: Subject, id: ID): Promise<boolean> {
  const sql = "SELECT pg_try_advisory_xact_lock(hashtextextended($1, 0)) AS taken";
  const [row] = await db.query<{ taken: boolean }[]>(sql, [name(subject, id)]);
  return row?.taken === true;
}

function name(subject: Subject, id: ID): string {
  return `holdfast ${subject} ${id}`;
}
