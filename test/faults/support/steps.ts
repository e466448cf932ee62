/* The steps of `p2p coordinators add` and `remove`, as they can be seen from outside a node: in its log, its files and its etcd member. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { systemClock as clock, systemFiles as files } from '../../../src/platform/index.ts'
import {
  createEtcdClient,
  type EtcdClient,
  type EtcdMemberFacts,
  listMembers,
  peerPortProblem,
} from '../../../src/storage/etcd/index.ts'
import { decode, prefixRange, type RangeResponse } from '../../../src/storage/etcd/wire.ts'
import type { Cluster } from './coordinators.ts'

type Check = () => boolean | Promise<boolean>
/** Called before the command starts. Returns a check that is polled until the step has been reached. */
export type Trigger = (cluster: Cluster) => Check | Promise<Check>
/** A step, and the nodes to kill at it, one per run of the command. */
export type Step = [name: string, victims: string[], trigger: Trigger]

/** `add c2 c3` at the only coordinator, `c1`. */
export const ADDING: Step[] = [
  ['peer ports opened', ['c1', 'c2'], listens('c2')],
  ['first member prepared', ['c1'], hasFile('c1', 'etcd/member.json')],
  ['first member started', ['c1'], hasFile('c1', 'etcd/data/member/wal')],
  ['copy begun', ['c1'], hasKey(/\/moving$|election\/ready$/)],
  ['copy complete', ['c1'], hasKey(/election\/ready$/)],
  ['seat stored', ['c1'], logs('c1', /Cluster state moved to etcd/)],
  ['first election won', ['c1'], logs('c1', /Elected as leader/)],
  ...['c2', 'c3'].flatMap((id, index): Step[] => [
    [`${id} added as a learner`, ['c1', id], members((all) => all.length === index + 2)],
    [`${id} stored its seat`, ['c1', id], hasFile(id, 'etcd/member.json')],
    [`${id} started etcd`, ['c1', id], members((all) => all.some(({ name }) => name === id))],
    [`${id} got its vote`, ['c1', id], members((all) => all.some(({ name, isLearner }) => name === id && !isLearner))],
    [`${id} certified`, ['c1', id], logs('c1', new RegExp(`Certificate issued.*${id}.*coordinator`))],
    [`${id} active`, ['c1', id], logs('c1', new RegExp(`(Coordinator|Voter) added.*${id}`))],
  ]),
]

/** `remove c2 c3` at the leader `c1`. */
export const BACK_TO_ONE: Step[] = [
  ['marked as leaving', ['c1', 'c2'], rosterChanges(1)],
  ['resigned', ['c1', 'c2'], resigns()],
  ['copy begun', ['c1'], inTurn(resigns(), vaultChanges('c1', 'size'))],
  ['vault rewritten', ['c1'], vaultChanges('c1', 'ino')],
  ['seat deleted', ['c1', 'c2'], logs('c1', /Cluster state moved to the vault/)],
  ['members notified', ['c1', 'c2'], logs('c1', /Coordinator removed/)],
  ['c2 deleted its etcd data', ['c1', 'c2'], hasFile('c2', 'etcd/member.json', false)],
  ['c2 deleted its seat', ['c1', 'c2'], logs('c2', /Removed from the coordinators/)],
  ['c2 certified as a worker', ['c1', 'c2'], logs('c1', /Certificate issued.*c2.*worker/)],
  ['certificate revoked', ['c1'], logs('c1', /Certificates? revoked/)],
]

/** `remove c3` at the leader `c1`. */
export const REMOVING_STANDBY: Step[] = [
  ['marked as leaving', ['c1', 'c3'], rosterChanges(1)],
  ['removed from etcd', ['c1', 'c3'], members((all) => all.length === 2)],
  ['removed from the roster', ['c1', 'c3'], rosterChanges(2)],
]

/** `remove c3` at the leader `c3`. */
export const REMOVING_LEADER: Step[] = [
  ['marked as leaving', ['c3'], rosterChanges(1)],
  ['handed over', ['c1', 'c3'], hasKey(/election\/successor$/)],
  ['successor elected', ['c1', 'c3'], logs('c1', /Elected as leader/)],
]

/** `remove c1 c3`, after which `c2` re-encrypts its vault with the keys of the first one. */
export const TO_ANOTHER_VAULT: Step[] = [['vault re-encrypted', ['c2'], vaultChanges('c2', 'ino')]]

/** `add c2 --voter c3`. A voter keeps its worker's certificate. */
export const ADDING_VOTER = ADDING.filter(([name]) => /^c3 (?!certified)/.test(name))

/** `add c2 c3` with an external etcd cluster, where no node runs a member. */
export const ADDING_EXTERNAL: Step[] = [
  ...ADDING.filter(([name]) => /^(copy|seat|first election)|(certified|active)$/.test(name)),
  ['c2 stored its seat', ['c1', 'c2'], vaultChanges('c2', 'size')],
]

/** `remove c2 c3` with an external etcd cluster. */
export const LEAVING_EXTERNAL = BACK_TO_ONE.filter(([name]) => !name.includes('etcd data'))

function logs(nodeId: string, pattern: RegExp): Trigger {
  return ({ node }) => {
    const { length } = node(nodeId).output()
    return () => pattern.test(node(nodeId).output().slice(length))
  }
}

function hasFile(nodeId: string, path: string, exists = true): Trigger {
  return ({ cwd }) =>
    () =>
      existsSync(join(cwd, 'data', nodeId, path)) === exists
}

/** A commit changes the file's size, and a rewrite its inode. */
function vaultChanges(nodeId: string, fact: 'size' | 'ino'): Trigger {
  return ({ cwd }) => {
    const read = () => statSync(join(cwd, 'data', nodeId, 'vault'), { throwIfNoEntry: false })?.[fact]
    const before = read()
    return () => read() !== before
  }
}

function listens(nodeId: string): Trigger {
  return (cluster) => {
    const port = Number(/etcd_peer_port: (\d+)/.exec(readFileSync(cluster.files[nodeId] as string, 'utf8'))?.[1])
    return async () => (await peerPortProblem({ clock }, '127.0.0.1', port)) === undefined
  }
}

function members(isMet: (all: EtcdMemberFacts[]) => boolean): Trigger {
  return (cluster) => () => listMembers(etcdOf(cluster)).then(isMet, () => false)
}

function hasKey(pattern: RegExp): Trigger {
  return (cluster) => () =>
    versionOf(cluster, pattern).then(
      (version) => version > 0,
      () => false,
    )
}

function resigns(): Trigger {
  return (cluster) => () =>
    versionOf(cluster, /election\/leader$/).then(
      (version) => version === 0,
      () => false,
    )
}

function rosterChanges(times: number): Trigger {
  return async (cluster) => {
    const read = () => versionOf(cluster, /coordinators\/roster$/)
    const before = await read()
    return () =>
      read().then(
        (version) => version >= before + times,
        () => false,
      )
  }
}

/** Starts to watch for `second` once `first` has happened. */
function inTurn(first: Trigger, second: Trigger): Trigger {
  return async (cluster) => {
    const isFirstMet = await first(cluster)
    let isSecondMet: Check | undefined
    return async () => {
      if (!isSecondMet && (await isFirstMet())) isSecondMet = await second(cluster)
      return isSecondMet?.() ?? false
    }
  }
}

/** Returns how often a key in etcd has been written, or 0 if it does not exist. */
async function versionOf(cluster: Cluster, pattern: RegExp): Promise<number> {
  const request = { ...prefixRange('/p2p/'), keys_only: true, serializable: true }
  const { kvs = [] } = await etcdOf(cluster).call<RangeResponse>('kv/range', request, { isLocal: true })
  return Number(kvs.find(({ key }) => pattern.test(decode(key).toString()))?.version ?? 0)
}

const clients = new Map<string, EtcdClient>()

/** Makes the steps watch an external etcd cluster. */
export function watchExternal({ cwd }: Cluster, client: EtcdClient): void {
  clients.set(cwd, client)
}

/** Returns a client of the external etcd cluster, or of the etcd member of `c1`. */
function etcdOf({ cwd }: Cluster): EtcdClient {
  const client = clients.get(cwd) ?? createEtcdClient({ files, clock }, { directory: join(cwd, 'data/c1/etcd') })
  clients.set(cwd, client)
  return client
}
