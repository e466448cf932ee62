/*
 * The promise that stored data opens intact in every later version (docs/internals/compatibility.md). The release that introduced each format is
 * built from its commit, and stores data through its own CLI. The current release must find all of it, and accept changes.
 */
import { before, test } from 'node:test'
import { installReleases, previousRelease, type Release } from '../../../scripts/previous-release.ts'
import { isLeftOut } from '../support/left-out.ts'
import {
  builtApp,
  database,
  databaseCopies,
  memberCalls,
  projectMember,
  revisions,
  storedFileAndVariables,
  trials,
  volumeAndBackup,
  zone,
} from '../support/stored-formats/projects.ts'
import {
  cronJob,
  gatewayAndHosts,
  queuedTask,
  serviceWithData,
  threeCoordinators,
  usersAndAudit,
} from '../support/stored-formats/services.ts'
import { startStoredCluster, type StoredData } from '../support/stored-formats/stored-cluster.ts'
import { rehearsedRevision, tasksInDatabase } from '../support/stored-formats/tasks-and-rehearsals.ts'
import { eventGrant, workflowsInDatabase, workflowsOnDisk } from '../support/stored-formats/workflows.ts'

interface Format extends Release {
  /** What its release stores beside `IN_EVERY_FORMAT`. */
  data: StoredData[]
  /** The programs of scripts/parts.ts that this needs. */
  parts?: string[]
}

const ETCD = 'etcd, etcdctl'
const NODEJS = 'nodejs archives'
const POSTGRES = 'nginx, mosquitto, gunicorn, postgres'
const RESTIC = 'restic 0.14'

const IN_EVERY_FORMAT = [usersAndAudit, serviceWithData]

/** A format's number is its position. Never change or remove a row. */
const FORMATS: Format[] = [
  { version: '3.0.0', commit: '90c5b850ee01218bff795c10102938d3e19b7637', data: [cronJob] },
  { version: '3.0.0', commit: '302e5de22a528c43dc2bf6f52fdfd24505e4c031', data: [gatewayAndHosts, queuedTask] },
  { version: '3.0.0', commit: '0e237dc51184fcd6c1333453ffa784be4fa624ad', data: [threeCoordinators], parts: [ETCD] },
  { version: '3.4.0', commit: 'a50d66d806c68a33d7ed3143d410353634cc3bb7', data: [volumeAndBackup], parts: [RESTIC] },
  { version: '3.5.0', commit: '32186a2b4b274e0f415dc22b850e24f082150c25', data: [revisions] },
  {
    version: '3.8.0',
    commit: '27ae81d5a96244e65b557aa39ebbe643e9fd296c',
    data: [builtApp, database],
    parts: [POSTGRES],
  },
  {
    version: '3.11.0',
    commit: '94edbb79b3a0c6f71316bf9438ac81849cd2ce21',
    data: [threeCoordinators, databaseCopies, projectMember, zone],
    parts: [ETCD, POSTGRES],
  },
  { version: '3.14.2', commit: 'd4d86facb1ecd7800b39c2267d7ff9ab40f3e957', data: [storedFileAndVariables] },
  { version: '3.19.2', commit: 'a686bb1c7af5881def39802b00c34d144d436e2e', data: [memberCalls, trials] },
  {
    version: '3.20.0',
    commit: 'ee8e4f9c68f49b79c8b937334945f34eb7998449',
    data: [tasksInDatabase, rehearsedRevision],
    parts: [POSTGRES],
  },
  {
    version: '4.0.0',
    commit: '6b4f4448672c6ea2c4a1beae85e6c5aa41a58450',
    data: [workflowsInDatabase, workflowsOnDisk, eventGrant],
    parts: [POSTGRES],
  },
]

const releaseCommandOf = ({ version, commit }: Format): Release => ({ version, commit, isProgramOnly: true })

// Newest first, because its packages serve most of the others.
before(() => installReleases(FORMATS.map(releaseCommandOf).reverse()))

for (const [index, format] of FORMATS.entries()) {
  const { version, data, parts = [] } = format
  const missing = [NODEJS, ...parts].find(isLeftOut)

  test(`format ${index + 1}, which release ${version} has stored, opens intact and accepts changes`, {
    skip: missing !== undefined && `needs ${missing}`,
  }, async (t) => {
    const command = previousRelease(releaseCommandOf(format))
    const usesEtcd = data.includes(threeCoordinators)
    const workerIds = usesEtcd ? ['w1', 'w2'] : []
    const { cluster, reopen, stop } = await startStoredCluster(t, { command, workerIds })

    // Coordinators come first, because each keeps logs and audit records only from when it is added.
    const stores = new Set([...(usesEtcd ? [threeCoordinators] : []), ...IN_EVERY_FORMAT, ...data])
    const checks = new Map<string, () => Promise<void>>()
    for (const store of stores) checks.set(store.name, await store(cluster))

    await reopen()
    for (const [name, check] of checks) await t.test(name, check)

    await stop()
  })
}
