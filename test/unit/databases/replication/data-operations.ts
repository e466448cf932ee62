/* Every operation that touches data, as a user begins it. */
import assert from 'node:assert/strict'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { OperationKind } from '../../../../src/deploy/contract/operation.ts'
import { createRecovery } from '../../../../src/storage/index.ts'
import type { ShopService } from '../../deploy/coordinator/shop-file.ts'
import { type CopiedShop, DB } from './copied-shop.ts'

export const THREE = { database: 'postgres', copies: 3 } as const
const ONE = { database: 'postgres' } as const
const NO_DATA = {}

export interface DataOperation {
  /** The database before the operation. By default it has three copies. */
  database?: ShopService
  workers?: number
  /** Set if the user asks for other data, so that the earlier rows are gone once it has succeeded. */
  replacesData?: true
  prepare?(shop: CopiedShop): Promise<unknown>
  begin(shop: CopiedShop): Promise<unknown>
}

export const UPGRADE: DataOperation = {
  begin(shop) {
    const [next] = shop.request({ db: { ...THREE, version: '16' } }).services
    return shop.leader.operations.upgradeData(DB, next?.request?.artifact ?? '', 'ada')
  },
}

export const RESTORE: DataOperation = {
  replacesData: true,
  begin: (shop) => shop.leader.operations.restore({ name: DB }, 'ada'),
}

/** A new kind of operation does not compile until it is listed here. Changes of roles are stored in the plan instead. */
export const STOP: DataOperation = { begin: (shop) => shop.leader.orchestrator.stop(DB, 'ada') }

export const DATA_OPERATIONS: Record<OperationKind | 'roles', Record<string, DataOperation>> = {
  upgrade: { 'an upgrade': UPGRADE },
  restore: { 'a restore': RESTORE, 'a restore of a single copy': { ...RESTORE, database: ONE } },
  import: { 'an import': { replacesData: true, begin: importArchive } },
  backup: { 'a backup': { begin: (shop) => shop.leader.serviceBackups.run(DB, 'ada') } },
  deploy: {
    'a change to three copies': { database: ONE, begin: (shop) => shop.send(shop.request({ db: THREE })) },
    'a change to one copy': { begin: (shop) => shop.send(shop.request({ db: ONE })) },
    'a change of settings': { begin: changeSettings },
    'a recovery': { database: ONE, prepare: loseCluster, begin: (shop) => shop.send(shop.request({ db: ONE })) },
  },
  rollback: {
    'a rollback': {
      prepare: async (shop) => shop.ended(await changeSettings(shop)),
      begin: (shop) => shop.leader.orchestrator.rollback(DB, 'ada', {}),
    },
  },
  move: { 'a move': { database: ONE, begin: (shop) => shop.leader.orchestrator.move(DB, { to: 'w2' }, 'ada') } },
  drain: {
    'a drain': { workers: 4, begin: (shop) => shop.leader.operations.drain('w1', 'ada') },
    'a drain of a single copy': { database: ONE, begin: (shop) => shop.leader.operations.drain('w1', 'ada') },
  },
  rotate: { 'a rotation': { begin: (shop) => shop.leader.databases.rotate(DB, 'ada') } },
  restart: { 'a restart': { begin: (shop) => shop.leader.orchestrator.restart(DB, 'ada') } },
  stop: { 'a stop': STOP },
  start: {
    'a start': {
      prepare: (shop) => shop.cluster.awaited(shop.leader.orchestrator.stop(DB, 'ada')),
      begin: (shop) => shop.leader.orchestrator.start(DB, 'ada'),
    },
  },
  roles: {
    'a switchover': { begin: (shop) => shop.leader.databases.switchover(DB, 'w2') },
    'a rebuild': { begin: (shop) => shop.leader.databases.rebuild(DB, 'w2') },
  },
  // Its data is not a database's, so interrupted-keep.test.ts cuts it.
  keep: {},
  remove: NO_DATA,
  route: NO_DATA,
  scale: NO_DATA,
  secret: NO_DATA,
  variables: NO_DATA,
  'cluster-upgrade': NO_DATA,
}

function changeSettings(shop: CopiedShop): Promise<number | undefined> {
  const request = shop.request({ db: THREE })
  Object.assign(request.services[0]?.request ?? assert.fail(), { env: { TZ: 'UTC' } })
  return shop.send(request)
}

/** Leaves a coordinator that comes from its backup, and a backup with every row. */
async function loseCluster(shop: CopiedShop): Promise<void> {
  const { cluster } = shop
  await shop.backUp()
  await cluster.reinstall('w1')
  await cluster.killWorker('w1')
  await shop.startWorker('w1')

  const recovery = createRecovery({ store: cluster.vault.store, clock: cluster.clock, log: silentLogger })
  await recovery.begin()
  await recovery.end()
  await cluster.loseCoordinatorsPower()
}

async function importArchive(shop: CopiedShop): Promise<void> {
  const { nodeId, release } = await shop.leader.orchestrator.prepareImport(DB, { node: undefined }, 'ada')
  await release(await shop.importOn(nodeId, ['version-15']))
}
