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
export type Machine = ReturnType<typeof machineOf>

/**
 * @param target.dialled the IP address of the host, if this computer can resolve it
 * @param asked the wall times between which the step `inspect` ran
 */
export function machineOf(
  { destination, host, dialled }: { destination: string; host: string; dialled?: string | undefined },
  facts: SetupFacts,
  asked: { fromMs: number; toMs: number },
) {
  const text = (name: string): string => facts.get(name) ?? ''
  const osField = (key: string): string => new RegExp(`^${key}="?([^"\n]*)`, 'm').exec(text('os_release'))?.[1] ?? ''
  const timeS = Number(text('time_s'))
  const configText = facts.get('config')
  const addresses = wordsOf(text('addresses')).filter((address) => isIP(address) !== 0)
  const isTranslated = dialled !== undefined && !isLoopback(dialled) && !addresses.includes(dialled)
  return {
    /** As the user has named it. */
    destination,
    /** The hostname or address to which `ssh` connects. */
    host,
    /** Equal for two names of one machine. Clones of one image share a machine ID, and containers may share a boot ID. */
    identity: ['identity', 'hostname', 'addresses'].map(text).join(),
    hostname: text('hostname'),
    /** Those of its interfaces, except for the bridges of containers. */
    addresses: addresses.filter((address) => !wordsOf(text('bridges')).includes(address)),
    /** The address to which `ssh` connects, if no interface has it, as in most clouds. */
    publicAddress: isTranslated ? dialled : undefined,
    /** The rules as ufw stores them, if it is active and denies connections by default. */
    ufwRules: facts.get('ufw'),
    hasUfwIpv6: facts.has('ufw_ipv6'),
    system: {
      id: osField('ID'),
      version: osField('VERSION_ID'),
      name: osField('PRETTY_NAME') || text('system'),
      hasSystemd: facts.has('systemd'),
    },
    /** As `uname -m` prints it. */
    processor: text('processor'),
    memoryMb: Math.round(Number(text('memory_kb')) / 1_024),
    freeMb: Math.round(Number(text('free_kb')) / 1_024),
    /** How far its clock is ahead of ours at least, or behind if negative. */
    clockOffsetS: Math.round(Math.max(0, timeS - asked.toMs / 1_000) + Math.min(0, timeS - asked.fromMs / 1_000)),
    isClockSynchronised: text('synchronised') === 'yes',
    /** Maps each listening TCP port to its program. */
    ports: portsOf(text('sockets'), text('listeners')),
    dpkgHolder: facts.get('dpkg_holder'),
    isDpkgInterrupted: facts.has('dpkg_interrupted'),
    missingPackages: [...new Set(wordsOf(text('missing')))],
    /** As `updates_state` in setup.sh prints it. Undefined with `--without security-updates`. */
    securityUpdates: facts.get('security_updates'),
    hasEtcd: facts.has('etcd'),
    hasPostgres: facts.has('postgres'),
    /** Whether the node needs the launcher of its AppArmor profile, and has none. */
    lacksLauncher: facts.has('lacks_launcher'),
    /** Whether the unit that closes programs' ports is not running. */
    lacksPortRule: facts.has('lacks_port_rule'),
    ...dockerOf(facts),
    hasBackupParent: facts.has('backup_parent'),
    hasS3Credentials: facts.has('s3_credentials'),
    configText,
    /** Undefined if the config file is missing or is not a YAML map. */
    settings: configText === undefined ? undefined : settingsOf(configText),
    /** The cluster for which an earlier setup has prepared the machine. */
    marker: facts.get('marker'),
    /** Left by an interrupted `--replace` or `--restore`. */
    succession: tryParseJson(text('succession')) as Succession | undefined,
    /** Only a coordinator has one. */
    operator: operatorOf(facts),
    hasVault: facts.has('vault'),
    hasDebianPackage: facts.has('debian_package'),
    /** The version in /opt/p2p-core. */
    installedVersion: (tryParseJson(text('package')) as { version?: string } | undefined)?.version,
    /** The version of Node.js there. */
    nodeVersion: /^v([\d.]+)$/.exec(text('node_version'))?.[1],
    // A power failure could leave the unit of an earlier release empty.
    unit: facts.get('unit') || undefined,
    isEnabled: text('enabled') === 'enabled',
    /** Set if the service is running. */
    running: facts.has('running')
      ? {
          unitRevision: text('revision'),
          needsReload: facts.has('needs_reload'),
          needsRestart: facts.has('needs_restart'),
        }
      : undefined,
  }
}

/** The version is the major one. */
export function dockerOf(facts: SetupFacts): { hasDocker: boolean; dockerVersion: number | undefined } {
  const major = /version (\d+)/.exec(facts.get('docker') ?? '')?.[1]
  return { hasDocker: facts.has('docker'), dockerVersion: major === undefined ? undefined : Number(major) }
}

export function operatorOf(facts: SetupFacts): OperatorCredential | undefined {
  return tryParseJson(facts.get('operator') ?? '') as OperatorCredential | undefined
}

export function wordsOf(text: string): string[] {
  return text.match(/\S+/g) ?? []
}

function settingsOf(text: string): Record<string, unknown> | undefined {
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
