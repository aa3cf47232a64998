/** Transactions and locks. The locks of orders and variants end with their transaction. */

import { Injectable } from "@nestjs/common";
import { ID, RequestContext, StockLevel, TransactionalConnection } from "@vendure/core";
import { DataSource, EntityManager, In } from "typeorm";
import type { PostgresConnectionOptions } from "typeorm/driver/postgres/PostgresConnectionOptions";

import { HoldfastClaim, TABLES } from "./tables";

const CONNECTIONS_MAX = 6;
/** Ends a wait for a row that the waiting request's own transaction has locked. */
const LOCK_WAIT_MS = 15_000;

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
      subscribers: [],
      migrations: [],
      synchronize: false,
      migrationsRun: false,
      dropSchema: false,
    });
  }

  async open(): Promise<void> {
    await this.pool.initialize();
    const runner = this.pool.createQueryRunner();
    const paths = TABLES.map((table) => this.pool.getMetadata(table).tablePath);
    const found = await runner.getTables(paths).finally(() => runner.release());
    if (found.length === paths.length) return;
    await this.close();
    throw new Error(
      `HoldfastPlugin needs the tables ${paths.join(", ")}. ` +
        "Generate and run a migration: npx vendure migrate",
    );
  }

  async close(): Promise<void> {
    if (this.pool.isInitialized) await this.pool.destroy();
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

type Subject = "order" | "variant";

export async function lock(db: EntityManager, subject: Subject, id: ID): Promise<void> {
  await db.query("SELECT pg_advisory_xact_lock(hashtextextended($1, 0))", [name(subject, id)]);
}

/** Returns false if another transaction has the lock. */
export async function tryLock(db: EntityManager, subject: Subject, id: ID): Promise<boolean> {
  const sql = "SELECT pg_try_advisory_xact_lock(hashtextextended($1, 0)) AS taken";
  const [row] = await db.query<{ taken: boolean }[]>(sql, [name(subject, id)]);
  return row?.taken === true;
}

/**
 * Locks the stock levels of some variants, and with them their sold claims. Vendure reads a level
 * and then writes it, which loses concurrent changes without this lock.
 */
export function lockLevels(db: EntityManager, variantIds: ID[]): Promise<StockLevel[]> {
  return db.find(StockLevel, {
    where: { productVariantId: In(variantIds) },
    order: { id: "ASC" },
    loadEagerRelations: false,
    lock: { mode: "pessimistic_write" },
  });
}

function name(subject: Subject, id: ID): string {
  return `holdfast ${subject} ${id}`;
}
