/** Why a service's instance failed or cannot start. The code is set where the failure happens, and travels next to the human-readable reason. */
export const FAILURE_CAUSES = [
  'exit',
  'out-of-memory',
  'limit',
  'health-check',
  'hung',
  'disk',
  'certificate',
  'dependency',
  'lease',
  'start-failed',
  'bundle-missing',
  'placement',
  'data',
  'deploy',
  'recovery',
  'stopped',
] as const
export type FailureCause = (typeof FAILURE_CAUSES)[number]

/** Returns undefined for anything that is not a known code, such as a code of a later release. */
export function knownCause(code: unknown): FailureCause | undefined {
  return FAILURE_CAUSES.find((cause) => cause === code)
}

const OUTPUT_PATTERNS: readonly [FailureCause, RegExp][] = [
  ['out-of-memory', /out of memory|\bENOMEM\b|\bOOM\b/i],
  ['disk', /ENOSPC|no space left|disk (?:is )?full/i],
  ['certificate', /certificate (?:has expired|was revoked|is not|expired)|CERT_|unable to verify/i],
]
const UNREACHABLE =
  /\bE(?:CONNREFUSED|CONNRESET|TIMEDOUT|HOSTUNREACH|PIPE|NOTFOUND)\b|connection (?:refused|reset|timed out|closed|terminated)|(?:could not|cannot|unable to) connect|no instance of/i

/** What gunicorn logs when it kills a worker that it has not heard from. */
export const WORKER_TIMEOUT = /\bWORKER TIMEOUT \(pid:/
export const WORKER_TIMEOUT_ADVICE =
  'A request or the start of the app took longer than gunicorn allows. For slow uploads, give it threads, and otherwise more time: set GUNICORN_CMD_ARGS to "--threads 8 --timeout 120"'

/** How Redis, PostgreSQL's drivers, MySQL and MongoDB report a client without a password. */
export const NO_PASSWORD =
  /\bNOAUTH\b|AuthenticationError: Authentication required|no password (?:supplied|was provided)|client password must be a|\(using password: NO\)|[Cc]ommand \w+ requires authentication/
export const NO_PASSWORD_ADVICE =
  'The app sent no password to its database, which needs one. Give that connection the whole URL, such as "{url:db}", or make it read a variable with "{url:db.password}"'

/** Recognises the errors that other people's programs and the operating system print. */
export function causeOfOutput(output: string): FailureCause | undefined {
  // A Unix socket, such as a container engine's, is not another service.
  const isDependency = UNREACHABLE.test(output) && !/\/\S+\.sock\b/.test(output)
  return OUTPUT_PATTERNS.find(([, pattern]) => pattern.test(output))?.[0] ?? (isDependency ? 'dependency' : undefined)
}

export const CONNECTION_REFUSED = /ECONNREFUSED|connection (?:to \S+ )?refused|can't (?:reach|connect to) \w+ server/i

const OPEN_PORTS = 'the program listens on port '

export function openPortsText(ports: readonly number[]): string {
  return OPEN_PORTS + ports.join(', ')
}

/** Finds {@link openPortsText} in the reason for a failure. Nodes report nothing but that reason. */
export function openPortsIn(reason: string): number[] {
  const [, rest = ''] = reason.split(OPEN_PORTS)
  return (/^[\d, ]*/.exec(rest)?.[0].match(/\d+/g) ?? []).map(Number)
}
