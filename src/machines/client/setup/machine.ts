import { isIP } from 'node:net'
import { parseDocument } from 'yaml'
import { isLoopback } from '../../../base/net/is-loopback.ts'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import type { OperatorCredential } from '../../../client/session/sign-in/credential-file.ts'
import type { SetupFacts } from './ssh.ts'

export const CONFIG_FILE = '/etc/p2p-core/node.yaml'
export const DATA_DIRECTORY = '/var/lib/p2p-core'
/** Stands for the cluster's ID on the first machine, until the user has received the recovery key. */
export const NEW_CLUSTER = 'new'

/** The place that a machine takes. It is noted there until setup has finished, because the cluster forgets a node when it is removed. */
export interface Succession {
  nodeId: string
  labels: Record<string, string>
  isGateway?: boolean
  /** Set if the lost node was one `of` several coordinators and voters. */
  seat?: { isVoter: boolean; of: number }
  /** Set on the machine that gets the coordinator's backup. */
  restore?: RestoreNote
}

export interface RestoreNote {
  cluster: string
  acme: { directory: string; email: string } | undefined
  backupTo: string | undefined
  /** The old nodes that no machine replaces. */
  removes: string[]
}

/** What the checks have found on a machine. */
export interface Machine {
  /** As the user has named it. */
  destination: string
  /** The hostname or address to which `ssh` connects. */
  host: string
  /** Equal for two names of one machine. */
  identity: string
  hostname: string
  /** Those of its interfaces, except for the bridges of containers. */
  addresses: string[]
  /** The address to which `ssh` connects, if no interface has it, as in most clouds. */
  publicAddress: string | undefined
  /** The rules as ufw stores them, if it is active and denies connections by default. */
  ufwRules: string | undefined
  hasUfwIpv6: boolean
  system: { id: string; version: string; name: string; hasSystemd: boolean }
  /** As `uname -m` prints it. */
  processor: string
  memoryMb: number
  freeMb: number
  /** How far its clock is ahead of ours at least, or behind if negative. */
  clockOffsetS: number
  isClockSynchronised: boolean
  /** Maps each listening TCP port to its program. */
  ports: ReadonlyMap<number, string>
  dpkgHolder: string | undefined
  isDpkgInterrupted: boolean
  missingPackages: string[]
  /** As `updates_state` in setup.sh prints it. Undefined with `--without security-updates`. */
  securityUpdates: string | undefined
  hasEtcd: boolean
  /** Whether the node needs the launcher of its AppArmor profile, and has none. */
  lacksLauncher: boolean
  /** Whether the unit that closes programs' ports is not running. */
  lacksPortRule: boolean
  hasDocker: boolean
  /** The major version. */
  dockerVersion: number | undefined
  hasBackupParent: boolean
  hasS3Credentials: boolean
  configText: string | undefined
  /** Undefined if the config file is missing or is not a YAML map. */
  settings: Record<string, unknown> | undefined
  /** The cluster for which an earlier setup has prepared the machine. */
  marker: string | undefined
  /** Left by an interrupted `--replace` or `--restore`. */
  succession: Succession | undefined
  /** Only a coordinator has one. */
  operator: OperatorCredential | undefined
  hasVault: boolean
  hasDebianPackage: boolean
  /** The version in /opt/p2p-core. */
  installedVersion: string | undefined
  /** The version of Node.js there. */
  nodeVersion: string | undefined
  unit: string | undefined
  isEnabled: boolean
  /** Set if the service is running. */
  running: { unitRevision: string; needsReload: boolean; needsRestart: boolean } | undefined
}

/**
 * @param target.dialled the IP address of the host, if this computer can resolve it
 * @param asked the wall times between which the step `inspect` ran
 */
export function machineOf(
  { destination, host, dialled }: Pick<Machine, 'destination' | 'host'> & { dialled?: string | undefined },
  facts: SetupFacts,
  asked: { fromMs: number; toMs: number },
): Machine {
  const text = (name: string): string => facts.get(name) ?? ''
  const release = (key: string): string => new RegExp(`^${key}="?([^"\n]*)`, 'm').exec(text('os_release'))?.[1] ?? ''
  const timeS = Number(text('time_s'))
  const configText = facts.get('config')
  const addresses = wordsOf(text('addresses')).filter((address) => isIP(address) !== 0)
  const isTranslated = dialled !== undefined && !isLoopback(dialled) && !addresses.includes(dialled)
  return {
    destination,
    host,
    // Copies of one image share a machine ID, and containers may share a boot ID.
    identity: ['identity', 'hostname', 'addresses'].map(text).join(),
    hostname: text('hostname'),
    addresses: addresses.filter((address) => !wordsOf(text('bridges')).includes(address)),
    publicAddress: isTranslated ? dialled : undefined,
    ufwRules: facts.get('ufw'),
    hasUfwIpv6: facts.has('ufw_ipv6'),
    system: {
      id: release('ID'),
      version: release('VERSION_ID'),
      name: release('PRETTY_NAME') || text('system'),
      hasSystemd: facts.has('systemd'),
    },
    processor: text('processor'),
    memoryMb: Math.round(Number(text('memory_kb')) / 1_024),
    freeMb: Math.round(Number(text('free_kb')) / 1_024),
    clockOffsetS: Math.round(Math.max(0, timeS - asked.toMs / 1_000) + Math.min(0, timeS - asked.fromMs / 1_000)),
    isClockSynchronised: text('synchronised') === 'yes',
    ports: portsOf(text('sockets'), text('listeners')),
    dpkgHolder: facts.get('dpkg_holder'),
    isDpkgInterrupted: facts.has('dpkg_interrupted'),
    missingPackages: [...new Set(wordsOf(text('missing')))],
    securityUpdates: facts.get('security_updates'),
    hasEtcd: facts.has('etcd'),
    lacksLauncher: facts.has('lacks_launcher'),
    lacksPortRule: facts.has('lacks_port_rule'),
    ...dockerOf(facts),
    hasBackupParent: facts.has('backup_parent'),
    hasS3Credentials: facts.has('s3_credentials'),
    configText,
    settings: configText === undefined ? undefined : settingsOf(configText),
    marker: facts.get('marker'),
    succession: tryParseJson(text('succession')) as Succession | undefined,
    operator: operatorOf(facts),
    hasVault: facts.has('vault'),
    hasDebianPackage: facts.has('debian_package'),
    installedVersion: (tryParseJson(text('package')) as { version?: string } | undefined)?.version,
    nodeVersion: /^v([\d.]+)$/.exec(text('node_version'))?.[1],
    // A power failure could leave the unit of an earlier release empty.
    unit: facts.get('unit') || undefined,
    isEnabled: text('enabled') === 'enabled',
    running: facts.has('running')
      ? {
          unitRevision: text('revision'),
          needsReload: facts.has('needs_reload'),
          needsRestart: facts.has('needs_restart'),
        }
      : undefined,
  }
}

export function dockerOf(facts: SetupFacts): Pick<Machine, 'hasDocker' | 'dockerVersion'> {
  const major = /version (\d+)/.exec(facts.get('docker') ?? '')?.[1]
  return { hasDocker: facts.has('docker'), dockerVersion: major === undefined ? undefined : Number(major) }
}

export function operatorOf(facts: SetupFacts): OperatorCredential | undefined {
  return tryParseJson(facts.get('operator') ?? '') as OperatorCredential | undefined
}

export function wordsOf(text: string): string[] {
  return text.match(/\S+/g) ?? []
}

function settingsOf(text: string): Machine['settings'] {
  const document = parseDocument(text)
  const value: unknown = document.errors.length === 0 ? document.toJS() : undefined
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined
}

/** The ports come from /proc/net/tcp, because `ss`, which names the programs, may be missing. */
function portsOf(sockets: string, listeners: string): Map<number, string> {
  const ports = [...sockets.matchAll(/^ *\d+: \w+:(\w{4}) /gm)].map(([, hex]) => Number.parseInt(hex as string, 16))
  return new Map(
    ports.map((port) => [port, new RegExp(`:${port} .*?\\(\\("([^"]+)"`).exec(listeners)?.[1] ?? 'another program']),
  )
}
