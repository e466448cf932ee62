import { type ChildProcess, fork, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { toHex } from '../../../../src/base/binary/bytes.ts'
import { createPeerAuthority, issuePeerCertificate } from '../../../../src/pki/coordinator/index.ts'
import {
  addLearner,
  createEtcdClient,
  type EtcdClient,
  EtcdMember,
  type Keyspace,
  listMembers,
  peerUrl,
  prepareMember,
} from '../../../../src/storage/etcd/index.ts'
import {
  eventually,
  freePort,
  HOST,
  kill,
  needs,
  never,
  promote,
  readyKeyspace,
  Scope,
} from '../../../e2e/support/etcd.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import type { Outcome, Request, Setup } from './coordinator.ts'
import { PeerNetwork, PROXY_HOST } from './peer-network.ts'

/** A coordinator's process, which can be killed and started again. */
export class Coordinator {
  readonly nodeId: string
  readonly directory: string
  readonly client: EtcdClient
  /** etcd's ID of the member, in hex. */
  memberId: string | undefined
  readonly #waiting = new Map<number, (outcome: Outcome) => void>()
  #child: ChildProcess | undefined
  #requests = 0

  constructor(nodeId: string, directory: string) {
    this.nodeId = nodeId
    this.directory = directory
    this.client = createEtcdClient(needs, { directory })
  }

  get inFlight(): number {
    return this.#waiting.size
  }

  start({ cluster, dataKey }: Keyspace, isFenced: boolean): void {
    const setup: Setup = { nodeId: this.nodeId, directory: this.directory, cluster, dataKey: toHex(dataKey), isFenced }
    const env = { ...process.env, SETUP: JSON.stringify(setup) }
    this.#child = fork(join(import.meta.dirname, 'coordinator.ts'), { env, execArgv: ['--conditions=source'] })
    this.#child.on('message', ({ id, outcome }: { id: number; outcome: Outcome }) => this.#settle(id, outcome))
  }

  request(request: Omit<Request, 'id'>): Promise<Outcome> {
    const child = this.#child
    if (!child?.connected) return Promise.resolve({ type: 'rejected' })
    const id = this.#requests++
    return new Promise((resolve) => {
      this.#waiting.set(id, resolve)
      child.send({ id, ...request }, () => {})
    })
  }

  /** Kills the node, and waits until its etcd has followed it. */
  async kill(): Promise<void> {
    const child = this.#child
    if (!child) return
    const etcd = this.etcdPid()
    this.#child = undefined
    await kill(child)
    for (const id of this.#waiting.keys()) this.#settle(id, { type: 'unknown' })
    if (etcd !== undefined) await eventually(() => !isRunning(etcd))
  }

  signalNode(signal: NodeJS.Signals): void {
    this.#child?.kill(signal)
  }

  etcdPid(): number | undefined {
    const { stdout } = spawnSync('pgrep', ['-P', String(this.#child?.pid), '-f', 'data-dir'], { encoding: 'utf8' })
    return stdout === '' ? undefined : Number.parseInt(stdout, 10)
  }

  #settle(id: number, outcome: Outcome): void {
    this.#waiting.get(id)?.(outcome)
    this.#waiting.delete(id)
  }
}

export interface Coordinators {
  all: Coordinator[]
  network: PeerNetwork
  keyspace: Keyspace
}

/** Builds an etcd cluster of three members with a cluster's state in it, and leaves it stopped. Linux only. */
export async function prepareCoordinators(scope: Scope): Promise<Coordinators> {
  const network = new PeerNetwork()
  const tls = await issuePeerCertificate(needs, await createPeerAuthority(needs), PROXY_HOST)
  const all: Coordinator[] = []
  await using building = new Scope()
  for (const name of ['a', 'b', 'c']) {
    const [first] = all
    const coordinator = new Coordinator(name, join(temporaryDirectory(scope), 'etcd'))
    const { directory, client } = coordinator
    const port = await freePort()
    const url = peerUrl(PROXY_HOST, port)
    scope.after(await network.forward(port, () => coordinator.memberId, tls))
    scope.after(() => client.close())
    scope.after(() => coordinator.kill())
    const initialCluster = first && (await addLearner(needs, first.client, { name, peerUrl: url }, never))
    await prepareMember(needs, directory, { name, peerUrl: url, bindAddress: HOST, tls, initialCluster })
    await (await building.start(new EtcdMember(needs, { directory }))).ready(never)
    building.after(() => client.close())
    if (first) await promote(first.client, client, url)
    const member = (await listMembers(client)).find((one) => one.peerUrl === url)
    coordinator.memberId = BigInt(member?.id ?? 0).toString(16)
    all.push(coordinator)
  }
  return { all, network, keyspace: await readyKeyspace(building, (all[0] as Coordinator).client) }
}

/** A process that has exited may remain as a zombie for as long as nothing reaps it. */
function isRunning(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}
