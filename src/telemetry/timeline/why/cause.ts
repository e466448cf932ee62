import type { WhyAnswer } from '../../contract/why-schemas.ts'

export type CauseKind = NonNullable<WhyAnswer['cause']>['what']

export interface Cause {
  what: CauseKind
  text: string
  /** Set if the cause is a failed instance. */
  instance?: { nodeId: string; reason: string } | undefined
  sinceMs?: number | undefined
}

/**
 * Patterns for inferring the cause from text that has no cause code. Such text comes from program output, instance statuses, and events stored
 * by older releases.
 */
const PATTERNS: readonly [what: CauseKind, pattern: RegExp][] = [
  ['out-of-memory', /out of memory|\bENOMEM\b|\bOOM\b|memory limit|limits\.memoryMb/i],
  ['disk', /ENOSPC|no space left|disk (?:is )?full/i],
  ['limit', /limits\.\w+ in manifest\.json/],
  ['certificate', /certificate (?:has expired|was revoked|is not|expired)|CERT_|unable to verify/i],
  ['health-check', /health check/i],
  ['stopped', /stopped by a user|a person stopped it/i],
  ['exit', /exit code|exited with code|(?:killed|ended) by SIG|it ended|ended with|was ended/i],
]

/** Infers the kind of cause from a human-readable reason. */
export function kindOfReason(reason: string): CauseKind | undefined {
  return PATTERNS.find(([, pattern]) => pattern.test(reason))?.[0]
}

const UNREACHABLE =
  /\bE(?:CONNREFUSED|CONNRESET|TIMEDOUT|HOSTUNREACH|PIPE)\b|\bENOTFOUND\b|connection (?:refused|reset|timed out|closed|terminated)|(?:could not|cannot|unable to) connect|no instance of/i

/** Whether a reason indicates that another service could not be reached. A Unix socket, such as a container engine's, is not a service. */
export function mentionsDependency(reason: string): boolean {
  return UNREACHABLE.test(reason) && !/\/\S+\.sock\b/.test(reason)
}

/** Suggested fixes by cause. `{}` stands for the service or node. */
const REMEDIES: Readonly<Record<CauseKind, string>> = {
  'out-of-memory': 'Raise limits.memoryMb in manifest.json and redeploy, or look for a memory leak with p2p top.',
  'health-check': 'Review the health check in manifest.json, and read the logs from that time: p2p logs {}',
  exit: 'Read the latest logs: p2p logs {}. If the service was just deployed, roll it back: p2p rollback {}',
  limit: 'Raise the limit in manifest.json and redeploy, or look for the cause in the logs: p2p logs {}',
  deploy: 'Fix the problem and redeploy. To see earlier versions: p2p history {}',
  node: 'Check that the machine is running and connected; the node rejoins automatically. To see the other nodes: p2p nodes',
  certificate: 'Run p2p ca, and search the logs: p2p logs --grep certificate',
  disk: 'Free up space, or enlarge the file system that holds state_directory.',
  stopped: 'To start it again: p2p start {}',
  errors: 'View the errors: p2p logs --level ERROR --grep {}',
  gateway: 'Check the gateways: p2p gateways',
  dns: 'Point the DNS records at your gateways: p2p hosts check {}',
  placement: 'Add nodes, change the labels or reserve fewer resources. To preview the placement: p2p plan {}',
  data: "Check which node has the service's data: p2p services {}",
  tasks: 'See why the tasks failed or are waiting: p2p tasks',
}

export function remedyOf(what: CauseKind, name: string): string {
  return REMEDIES[what].replaceAll('{}', name)
}

/** Capitalises a remedy, unless it starts with a command. */
export function instruction(text: string): string {
  return text.startsWith('p2p ') ? text : `${text.charAt(0).toUpperCase()}${text.slice(1)}`
}

/** Adds a full stop if needed. Does not capitalise, because the text may start with a name. */
export function sentence(text: string): string {
  const trimmed = text.trim()
  return /[.!?\u2026]$/.test(trimmed) ? trimmed : `${trimmed}.`
}

/** Formats a duration as `12 seconds`, `5 minutes`, `3 hours` or `2 days`. */
export function spanText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000))
  const [count, unit] =
    seconds < 90
      ? [seconds, 'second']
      : seconds < 5_400
        ? [Math.round(seconds / 60), 'minute']
        : seconds < 129_600
          ? [Math.round(seconds / 3_600), 'hour']
          : [Math.round(seconds / 86_400), 'day']
  return `${count} ${unit}${count === 1 ? '' : 's'}`
}
