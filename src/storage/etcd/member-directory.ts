import { createHash } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { dirname, join } from 'node:path'
import type { Files } from '../../base/files.ts'
import { explainSystemError, systemCode } from '../../base/system/system-errors.ts'
import { refusalError } from './errors.ts'
import { compareVersions } from './program.ts'
import { createFile } from '../../platform/os/index.ts'

const SPEC_FILE = 'member.json'
/** Exists until the member has stored data. Without it, a missing data directory means lost data, and etcd must not start an empty cluster. */
const NEW_FILE = 'new'

export interface MemberOptions {
  /** The node's ID. */
  name: string
  /** Where the other members reach this one; see {@link peerUrl}. */
  peerUrl: string
  /** IP address to listen on. Defaults to all addresses. */
  bindAddress?: string | undefined
  tls: { caPem: string; certificatePem: string; keyPem: string }
  /** The result of `addLearner`. Omit it for the first member of a new etcd cluster. */
  initialCluster?: string | undefined
}

type MemberSpec = Omit<MemberOptions, 'tls'> & { token: string }

export function peerUrl(host: string, port: number): string {
  return `https://${isIPv6(host) ? `[${host}]` : host}:${port}`
}

/** Replaces the directory, including any etcd data in it, with the configuration and certificates of a new member. */
export async function prepareMember(
  { files }: { files: Files },
  directory: string,
  { tls, ...options }: MemberOptions,
): Promise<void> {
  // The token makes the IDs differ from those of any earlier etcd cluster on the same addresses.
  const spec: MemberSpec = { ...options, token: createHash('sha256').update(tls.caPem).digest('hex').slice(0, 16) }
  const contents = {
    'ca.pem': tls.caPem,
    'peer.pem': tls.certificatePem,
    'peer.key': tls.keyPem,
    [NEW_FILE]: '',
    [SPEC_FILE]: JSON.stringify(spec),
  }
  try {
    await files.removeTree(directory)
    await files.makeDirectory(directory)
    for (const [name, text] of Object.entries(contents))
      await createFile(files, join(directory, name), Buffer.from(text))
    await files.syncDirectory(directory)
    await files.syncDirectory(dirname(directory))
  } catch (error) {
    throw explainSystemError(error, directory)
  }
}

/** Whether etcd has created its log in the directory. */
export async function hasData(files: Files, directory: string): Promise<boolean> {
  return (await files.facts(join(directory, 'data/member/wal'))) !== undefined
}

/** Records that the member has stored data, if it has. */
export async function noteStarted(files: Files, directory: string): Promise<void> {
  if ((await files.facts(join(directory, NEW_FILE))) === undefined || !(await hasData(files, directory))) return
  await files.removeTree(join(directory, NEW_FILE))
  await files.syncDirectory(directory)
}

/**
 * Returns the flags for the member in a directory. etcd ignores the `--initial-…` flags once it has data.
 * @throws {StorageError} P2P_CLUSTER_REFUSED if the member's files are lost
 */
export async function memberFlags(files: Files, directory: string, version: string): Promise<string[]> {
  const spec = await readSpec(files, directory)
  const isNew = (await files.facts(join(directory, NEW_FILE))) !== undefined
  if (!spec || !(isNew || (await hasData(files, directory)))) {
    throw refusalError(`The etcd data in ${directory} is missing. Remove this coordinator and add it again`)
  }
  const { name, bindAddress = '0.0.0.0', initialCluster, token } = spec
  const experimental = compareVersions(version, '3.6.0') < 0 ? 'experimental-' : ''
  return [
    `--name=${name}`,
    `--listen-peer-urls=${peerUrl(bindAddress, Number(new URL(spec.peerUrl).port || 443))}`,
    `--initial-advertise-peer-urls=${spec.peerUrl}`,
    `--initial-cluster=${initialCluster ?? `${name}=${spec.peerUrl}`}`,
    `--initial-cluster-state=${initialCluster === undefined ? 'new' : 'existing'}`,
    `--initial-cluster-token=${token}`,
    '--peer-trusted-ca-file=ca.pem',
    '--peer-cert-file=peer.pem',
    '--peer-key-file=peer.key',
    '--peer-client-cert-auth',
    // A peer's source address differs from the address in its certificate behind NAT, or on a machine with two interfaces.
    `--${experimental}peer-skip-client-san-verification`,
    '--pre-vote',
    // etcd keeps the log since its last snapshot in memory; the default in 3.4 is 100,000 entries.
    '--snapshot-count=10000',
    '--auto-compaction-mode=revision',
    '--auto-compaction-retention=10000',
    // Fits the largest transaction that the vault accepts.
    `--max-request-bytes=${5 * 1024 * 1024}`,
  ]
}

async function readSpec(files: Files, directory: string): Promise<MemberSpec | undefined> {
  try {
    return JSON.parse(Buffer.from(await files.readFile(join(directory, SPEC_FILE))).toString()) as MemberSpec
  } catch (error) {
    if (error instanceof SyntaxError || systemCode(error) === 'ENOENT') return undefined
    throw explainSystemError(error, directory)
  }
}
