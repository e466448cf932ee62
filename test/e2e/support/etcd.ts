import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { ROOT_KEY_ENTRY } from '../../../src/base/store/cluster-keys.ts'
import type { Component } from '../../../src/base/component.ts'
import { put } from '../../../src/base/store/control-store.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { createPeerAuthority, issuePeerCertificate } from '../../../src/pki/coordinator/index.ts'
import { systemClock, systemFiles, systemRandom } from '../../../src/platform/index.ts'
import {
  addLearner,
  Election,
  createEtcdClient,
  type EtcdClient,
  EtcdMember,
  type Keyspace,
  moveIn,
  peerUrl,
  prepareMember,
  promoteMember,
  type EtcdTerm,
} from '../../../src/storage/etcd/index.ts'
import { Vault, type UnlockKey } from '../../../src/storage/index.ts'
import { isLeftOut } from './left-out.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

export { freePort }

export const needs = { files: systemFiles, clock: systemClock, random: systemRandom, log: silentLogger }
export const never = new AbortController().signal
export const skip = isLeftOut('etcd, etcdctl')
export const HOST = '127.0.0.1'

/** Runs clean-up functions in reverse order, so that processes stop before their directories are removed. */
export class Scope {
  readonly #stack = new AsyncDisposableStack()

  constructor() {
    // The system clock's timers do not keep a process alive.
    const keepAlive = setInterval(() => {}, 60_000)
    this.after(() => clearInterval(keepAlive))
  }

  after(fn: () => unknown): void {
    this.#stack.defer(async () => void (await fn()))
  }

  async start<T extends Component>(component: T): Promise<T> {
    await component.start(never)
    this.after(() => component.stop())
    return component
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }
}

/** Polls until `read` returns a truthy value. If it never does, the test runner's timeout fails the test. */
export async function eventually<T>(read: () => T | Promise<T>): Promise<NonNullable<T>> {
  for (;;) {
    const value = await read()
    if (value) return value
    await setTimeout(25)
  }
}

const authority = createPeerAuthority(needs)

/** Prepares the directory of a member. With `through`, it is added as a learner through that member. */
export async function prepare(scope: Scope, name: string, through?: EtcdClient, folder = 'etcd') {
  const directory = join(temporaryDirectory(scope), folder)
  const port = await freePort()
  const url = peerUrl(HOST, port)
  const initialCluster = through && (await addLearner(needs, through, { name, peerUrl: url }, never))
  const tls = await issuePeerCertificate(needs, await authority, HOST)
  await prepareMember(needs, directory, { name, peerUrl: url, bindAddress: HOST, tls, initialCluster })
  return { name, directory, port, url }
}

/** Starts a voting member, which is the first of its cluster unless `through` is given. */
export async function startMember(scope: Scope, name: string, through?: EtcdClient) {
  const prepared = await prepare(scope, name, through)
  const member = await scope.start(new EtcdMember(needs, prepared))
  await member.ready(never)
  if (through) await promote(through, member.client, prepared.url)
  return { ...prepared, member, client: member.client }
}

/** Promotes a learner, and waits until it has applied the change itself. Until then it rejects most requests. */
export async function promote(through: EtcdClient, learner: EtcdClient, url: string): Promise<void> {
  await promoteMember(needs, through, url, never)
  await eventually(async () => {
    const { isLearner } = await learner.call<{ isLearner?: boolean }>('maintenance/status', {}, { isLocal: true })
    return !isLearner
  })
}

export function plotKey(name: string): UnlockKey {
  return { kind: 'plot', secret: `the-password-of-the-plot-of-${name}-`.repeat(4) }
}

export async function openVault(scope: Scope, name: string) {
  const path = join(temporaryDirectory(scope), 'vault')
  const unlock = plotKey(name)
  return { path, unlock, vault: await scope.start(new Vault(needs, { path, unlock, createIfMissing: true })) }
}

export function newKeyspace(client: EtcdClient): Keyspace {
  return {
    client,
    cluster: `p2p-${Buffer.from(systemRandom.bytes(4)).toString('hex')}`,
    dataKey: systemRandom.bytes(32),
  }
}

/** Returns a keyspace that a minimal state has been moved into, so that a leader can be elected. */
export async function readyKeyspace(scope: Scope, client: EtcdClient): Promise<Keyspace> {
  const { vault } = await openVault(scope, 'first')
  await put(vault.store, ROOT_KEY_ENTRY, Buffer.from('root key'))
  const keyspace = newKeyspace(client)
  await moveIn(needs, keyspace, { vault })
  return keyspace
}

/** Starts an election whose control plane does nothing, and records its terms. */
export async function stand(scope: Scope, keyspace: Keyspace, nodeId: string, clock = needs.clock) {
  const terms: EtcdTerm[] = []
  const lead = async (term: EtcdTerm): Promise<void> => {
    terms.push(term)
    await once(term.signal, 'abort')
  }
  const election = await scope.start(new Election({ ...needs, clock }, keyspace, { nodeId, lead }))
  return { election, terms, term: () => eventually(() => terms.find((term) => term.isCurrent())) }
}

/** Writes a CA and a certificate for both a server and its clients. */
export async function writeCertificates(scope: Scope) {
  const directory = temporaryDirectory(scope)
  const tls = await issuePeerCertificate(needs, await createPeerAuthority(needs), HOST)
  const files = { caFile: join(directory, 'ca'), certFile: join(directory, 'cert'), keyFile: join(directory, 'key') }
  writeFileSync(files.caFile, tls.caPem)
  writeFileSync(files.certFile, tls.certificatePem)
  writeFileSync(files.keyFile, tls.keyPem)
  return files
}

/** Starts etcd as a team would run it for itself: on a TCP port, with client certificates. */
export async function startExternal(scope: Scope, flags: readonly string[] = []) {
  const tls = await writeCertificates(scope)
  const url = `https://${HOST}:${await freePort()}`
  const args = [
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    '--listen-peer-urls=unix://peer:0',
    `--cert-file=${tls.certFile}`,
    `--key-file=${tls.keyFile}`,
    `--trusted-ca-file=${tls.caFile}`,
    '--client-cert-auth',
  ]
  const client = createEtcdClient(needs, { endpoints: [url], ...tls })
  const launch = async (cwd: string): Promise<ChildProcess> => {
    const child = spawn('etcd', [...args, ...flags], { cwd, stdio: 'ignore' })
    scope.after(() => kill(child))
    scope.after(() => client.close())
    await eventually(async () => (await client.metrics().catch(() => '')).includes('etcd_server_has_leader 1'))
    return child
  }
  let child = await launch(temporaryDirectory(scope))
  /** Saves a snapshot. @returns a function that kills etcd and, after `whileDown`, starts it from that snapshot */
  const snapshot = async () => {
    const file = join(temporaryDirectory(scope), 'snapshot')
    const access = [`--endpoints=${url}`, `--cacert=${tls.caFile}`, `--cert=${tls.certFile}`, `--key=${tls.keyFile}`]
    await promisify(execFile)('etcdctl', [...access, '--dial-timeout=60s', 'snapshot', 'save', file])
    return async (whileDown?: () => Promise<unknown>): Promise<void> => {
      const cwd = temporaryDirectory(scope)
      // etcd 3.4 has no etcdutl, and from 3.6 on etcdctl cannot restore.
      const tool = spawnSync('etcdutl', ['version']).error ? 'etcdctl' : 'etcdutl'
      await promisify(execFile)(tool, ['snapshot', 'restore', file, '--data-dir=default.etcd'], { cwd })
      await kill(child)
      await whileDown?.()
      child = await launch(cwd)
    }
  }
  return { url, tls, client, child, snapshot }
}

/** Returns the URL of a port that accepts connections and never responds. */
export async function silentEndpoint(scope: Scope): Promise<string> {
  const port = await freePort()
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  await once(server.listen(port, HOST), 'listening')
  scope.after(() => server.close())
  return `https://${HOST}:${port}`
}

/** Stops a process with SIGSTOP. On a busy machine, it can still respond for a while after the signal is sent. */
export async function freeze(child: ChildProcess): Promise<void> {
  child.kill('SIGSTOP')
  const state = () => execFileSync('ps', ['-o', 'state=', '-p', String(child.pid)], { encoding: 'utf8' })
  await eventually(() => state().includes('T'))
}

export async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const exited = once(child, 'exit')
  child.kill('SIGKILL')
  await exited
}
