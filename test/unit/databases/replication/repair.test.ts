import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isoTime } from '../../../../src/base/time.ts'
import type { BackupCover } from '../../../../src/backups/contract/service-backups.ts'
import type { ReplicaReport, Replication, Standby } from '../../../../src/databases/contract/replication.ts'
import { dataDirectories } from '../../../../src/deploy/coordinator/data-directories.ts'
import { LostData } from '../../../../src/backups/coordinator/lost-data.ts'
import { planRepair } from '../../../../src/backups/coordinator/plan-repair.ts'
import { dataSource, standbyAdvice } from '../../../../src/databases/plan/data-source.ts'
import { databaseDeployments } from '../../../../src/databases/coordinator/database-deployments.ts'
import { serviceStatus } from '../../../../src/deploy/coordinator/service-status.ts'
import type { PlanReport } from '../../../../src/deploy/model.ts'
import { changeTo, type ServicePlan } from '../../../../src/deploy/plan/index.ts'
import type { CopyFacts } from '../../../../src/databases/plan/copy-facts.ts'
import { stepStandbys } from '../../../../src/databases/plan/step-standbys.ts'
import { fc } from '../../../support/fast-check.ts'
import { deployment } from '../../deploy/plan/fixture.ts'

/** `lost` and `empty` machines are being replaced, and an `empty` one has joined already. */
type Fate = 'alive' | 'offline' | 'lost' | 'empty'

const EARLY_MS = 100_000
const BACKUP_MS = 200_000
const LATE_MS = 300_000
const BACKUP: BackupCover = { state: 'elsewhere', to: 'node:d', latest: isoTime(BACKUP_MS) }

function standby(nodeId: string, state: Standby['state'] = 'following', ticket = 1): Standby {
  return { nodeId, state, ticket, dataId: 1, generation: 1 }
}

/** A database whose primary is on a. */
function scene(fates: Record<string, Fate>, roles: Partial<Replication> = {}, cover = BACKUP, isStopped = false) {
  const replication: Replication = {
    revision: 1,
    epoch: 1,
    phase: 'serving',
    primary: { nodeId: 'a', dataId: 1 },
    standbys: [standby('b'), standby('c')],
    isSynchronous: true,
    isProtected: true,
    ...roles,
  }
  const database = { kind: 'postgres', version: '17', form: 'program', copies: 3 } as const
  const plan: ServicePlan = {
    ...changeTo(undefined, deployment({ service: 'db', database, isStopped }), 0),
    nodes: isStopped ? [] : [{ nodeId: 'a', generation: 1, instances: 1 }],
    data: [{ nodeId: 'a', instances: 1, installation: 'old', ...(fates['a'] === 'empty' && { isLost: true }) }],
    replication,
  }
  const having = (...wanted: Fate[]): string[] => Object.keys(fates).filter((id) => wanted.includes(fates[id] as Fate))
  const reportOf = (nodeId: string): PlanReport => {
    const isEmpty = fates[nodeId] === 'empty'
    const replica: ReplicaReport = { revision: 1, state: isEmpty ? 'missing' : nodeId === 'a' ? 'primary' : 'waiting' }
    return {
      nodeId,
      revision: 1,
      installation: isEmpty ? 'new' : 'old',
      assignments: isStopped ? [] : [{ service: 'db', generation: 1, hasArtifact: true, instances: [], replica }],
      ...(isStopped && !isEmpty && { unusedData: [{ service: 'db', kind: 'left-behind' }] }),
    }
  }
  const reports = new Map(having('alive', 'empty').map((nodeId) => [nodeId, reportOf(nodeId)]))
  const directories = [{ name: 'db', services: ['db'], has_data: true, format: 'files' as const, cover }]
  const repair = (mounted?: string[]) =>
    planRepair({ plans: [plan], directories, reports }, { nodes: having('lost', 'empty'), mounted }).directories[0]
  const backups = cover.state === 'elsewhere' ? [{ time: cover.latest }] : []
  const lostData = new LostData({
    recovery: { backupNumber: 1, restoredAtMs: 0 },
    reconciler: { installationOf: (id) => reports.get(id)?.installation, reports: () => reports },
    records: { all: new Map([['db', { backups }]]) } as never,
    isOnline: (nodeId) => reports.has(nodeId),
  })
  const isRestoredByDeploy = [...dataDirectories([plan]).values()].some((each) => lostData.isLost(each))
  const source = dataSource(plan, { reports, isGivenUp: () => false, backupMs: undefined })
  return { plan, replication, reports, repair, isRestoredByDeploy, advice: standbyAdvice('db', source) }
}

test('whichever machines are lost, no backup or empty start replaces better data', () => {
  const fate = fc.constantFrom<Fate>('alive', 'offline', 'lost', 'empty')
  const role = fc.constantFrom<[Standby['state'], number]>(
    ['following', EARLY_MS],
    ['cloning', LATE_MS],
    ['detached', EARLY_MS],
    ['detached', LATE_MS],
  )
  const cover = fc.constantFrom<BackupCover>(BACKUP, { ...BACKUP, state: 'unavailable' }, { state: 'none' })
  const inputs = [fc.record({ a: fate, b: fate, c: fate }), role, role, cover, fc.boolean(), fc.boolean()] as const
  const property = fc.property(...inputs, (fates, b, c, cover, isProtected, isStopped) => {
    const standbys = [standby('b', ...b), standby('c', ...c)]
    const found = scene(fates, { standbys, isProtected }, cover, isStopped)
    const source = found.repair()?.source
    if (fates.a === 'alive' || fates.a === 'offline') return assert.equal(source, undefined)

    const backupMs = cover.state === 'elsewhere' ? BACKUP_MS : 0
    const ageOf = ({ state, ticket }: Standby): number => ({ following: Infinity, detached: ticket, cloning: 0 })[state]
    const newest = (wanted: Fate): number =>
      Math.max(0, ...standbys.filter(({ nodeId }) => fates[nodeId as 'b'] === wanted).map(ageOf))
    const alive = newest('alive')
    const offline = newest('offline')
    if (Math.max(alive, offline) <= backupMs) assert.equal(source, backupMs > 0 ? 'backup' : 'none')
    else if (offline > alive || offline === Infinity) assert.equal(source, 'undecided')
    else if (offline <= backupMs) assert.match(source ?? '', /standby|failover/)
    else assert.match(source ?? '', /standby|failover|undecided/)
    if (source === 'failover')
      assert.ok(
        isProtected && standbys.every((one) => one.state !== 'following' || fates[one.nodeId as 'b'] === 'alive'),
      )
    // After the loss of the coordinator too, offline machines count as lost.
    assert.equal(found.isRestoredByDeploy, alive <= backupMs)
    if (Math.max(alive, offline) > backupMs) assert.match(found.advice ?? '', /standby/)
  })
  fc.assert(property, { numRuns: 3_000 })
})

test('the last standby is promoted, and the plan says what it may lack', () => {
  const { source, state, text, advice } = scene({ a: 'empty', b: 'empty', c: 'alive' }).repair() ?? {}
  assert.deepEqual([source, state], ['standby', 'due'])
  assert.equal(text, 'db continues with its standby on c, which may lack the last commits')
  assert.match(advice ?? '', /p2p db failover db --accept-loss$/)
  const electing = scene({ a: 'empty', b: 'empty', c: 'alive' }, { phase: 'electing', change: { kind: 'forced' } })
  assert.equal(electing.repair()?.state, 'waiting')
  assert.equal(scene({ a: 'empty', b: 'empty', c: 'alive' }, {}, BACKUP, true).repair()?.state, 'idle')
})

test('an offline standby stops the repair, with every way to continue', () => {
  const text = (c: Fate, cover = BACKUP) => scene({ a: 'lost', b: 'offline', c }, {}, cover).repair()?.text ?? ''
  assert.match(text('alive'), /Start b.*db failover db --accept-loss.*--replace b$/)
  assert.match(text('lost'), /Start b.*--replace b.*backups restore db --node/)
  assert.match(text('lost', { state: 'none' }), /Start b.*--replace b.*move db NODE --without-data/)
})

test('the user chooses if the age of a standby is unknown', () => {
  const fates = { a: 'lost', b: 'lost', c: 'alive' } as const
  const lastChange = { kind: 'failover', from: 'b', to: 'a', atMs: LATE_MS } as const
  for (const roles of [{ standbys: [standby('c', 'detached', LATE_MS)], lastChange }, { phase: 'adopting' as const }]) {
    const { source, text = '' } = scene(fates, roles).repair() ?? {}
    assert.equal(source, 'undecided')
    assert.match(text, /db failover db --accept-loss.*backups restore db/)
  }
})

test("a detached standby's ticket is the time at which it was detached", () => {
  const { replication } = scene({})
  const primary: ReplicaReport = {
    revision: 1,
    state: 'primary',
    standbys: [{ nodeId: 'b', isCurrent: true, lagBytes: 0, lagMs: 0 }],
  }
  const reports: Record<string, ReplicaReport> = { a: primary, b: { revision: 1, state: 'streaming' } }
  const facts: Partial<CopyFacts> = {
    wallMs: LATE_MS,
    report: (nodeId) => reports[nodeId],
    downForMs: (nodeId) => (nodeId === 'c' ? 60_000 : 0),
  }
  const { state, ticket } = stepStandbys(replication, primary, facts as CopyFacts).standbys[1] ?? {}
  assert.deepEqual([state, ticket], ['detached', LATE_MS])
})

test('backups in a directory count only if the new machine has it', () => {
  const fates = { a: 'lost', b: 'lost', c: 'lost' } as const
  const shared = scene(fates, {}, { ...BACKUP, to: '/nas' })
  assert.match(shared.repair([])?.text ?? '', /lacks \/nas.*Mount it/)
  assert.deepEqual([shared.repair([])?.source, shared.repair(['db'])?.source], ['undecided', 'backup'])
  const own = scene(fates, {}, { ...BACKUP, to: '/disk', state: 'unavailable' })
  assert.deepEqual([own.repair([])?.source, own.repair(['db'])?.source], ['none', 'backup'])
})

test('the status offers no restore while a standby is online', () => {
  const problem = (b: Fate, c: Fate) => {
    const { plan, reports } = scene({ a: 'offline', b, c })
    const placement = { wanted: 1, problems: [], dataProblem: { nodeId: 'a', text: 'It waits', remedy: 'restore' } }
    return serviceStatus({ plan, reports, drained: new Set(), placement, features: [databaseDeployments] }).data
      ?.problem?.text
  }
  assert.equal(problem('offline', 'alive'), undefined)
  assert.equal(problem('offline', 'empty'), 'It waits')
  assert.equal(problem('empty', 'empty'), 'It waits')
})

test('the reinstalled standbys of a held database do not count as copies', () => {
  const { isRestoredByDeploy } = scene({ a: 'empty', b: 'empty', c: 'empty' }, { phase: 'suspended' }, BACKUP, true)
  assert.equal(isRestoredByDeploy, true)
})
