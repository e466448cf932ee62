import { plain, type styler } from '../../client/terminal/style.ts'

export type RehearsalStep = 'deploy' | 'start' | 'migration' | 'test' | 'restart' | 'data'

/** The JSON output of `p2p try`. */
export interface RehearsalVerdict {
  /** `unknown` means that the cluster could not finish the rehearsal, which says nothing of the app. */
  verdict: 'passed' | 'unproven' | 'failed' | 'unknown'
  /** The last step that began. */
  step: RehearsalStep
  message: string
  /** The project that it ran as, whose logs are kept. */
  preview: string
  /** The number of requests that the test sent. */
  requests: number
  failed_requests: string[]
  lost_pages: string[]
  /** The test's writes that no page has shown, so that their loss would not be noticed. */
  unchecked_writes: string[]
  outside_volumes: { service: string; text: string }[]
  /** The lines in which a service says that a connection was refused, after a failure. */
  refused_connections: string[]
  /** The ports that an app has opened instead of the one that it was given. */
  open_ports: number[]
  /** Whether the running revision works on the data that the change leaves, as a rollback needs. Absent if that was not tried. */
  old_code?: { verdict: 'passes' | 'fails' | 'unknown'; message: string }
  /** What the rehearsal has not covered, and after a failure, how it differs from production. */
  warnings: string[]
  /** The last warnings and errors of the services, after a failure. */
  logs: { service: string; message: string }[]
  /** The end of the output of the deploy or the test, if that has failed. */
  output?: string
}

export type Outcome = Pick<RehearsalVerdict, 'verdict' | 'step' | 'message'> &
  Partial<
    Pick<
      RehearsalVerdict,
      'output' | 'requests' | 'failed_requests' | 'lost_pages' | 'unchecked_writes' | 'outside_volumes' | 'old_code'
    >
  >

export function hasPassedOrStarted({ verdict }: Outcome): boolean {
  return verdict === 'passed' || verdict === 'unproven'
}

/** Returns what a rehearsal that has not failed leaves open. */
export function doubtsOf({ verdict, message, warnings, old_code: oldCode }: RehearsalVerdict): string[] {
  const ofOldCode = oldCode && oldCode.verdict !== 'passes' ? [oldCode.message] : []
  return [...(verdict === 'unproven' ? [`The rehearsal is unproven: ${message}`] : []), ...warnings, ...ofOldCode]
}

const TITLES = {
  passed: ['green', 'Passed:'],
  unproven: ['yellow', 'Unproven:'],
  failed: ['red', 'Failed:'],
  unknown: ['yellow', 'Unknown:'],
} as const

export function verdictText(verdict: RehearsalVerdict, style: ReturnType<typeof styler>): string {
  const [colour, title] = TITLES[verdict.verdict]
  const sections = {
    'Failed requests': verdict.failed_requests,
    'Refused connections': verdict.refused_connections,
    [verdict.step === 'migration' ? 'After the change' : 'After the instances were replaced']: verdict.lost_pages,
    'Not checked, because no page shows what these wrote': verdict.unchecked_writes,
    'Data that no volume holds': verdict.outside_volumes.map(({ service, text }) => `${service}: ${text}`),
    [`Last errors and warnings (p2p logs ${verdict.preview})`]: verdict.logs.map(
      ({ service, message }) => `${service}: ${message}`,
    ),
  }

  const evidence = Object.entries(sections).flatMap(([heading, lines]) =>
    lines.length === 0 ? [] : `\n${heading}\n${lines.map((line) => `  ${plain(line)}\n`).join('')}`,
  )
  const { old_code: oldCode } = verdict
  const remarks = verdict.warnings.map((text) => `warning: ${text}`)
  if (oldCode) remarks.push(`${oldCode.verdict === 'passes' ? '' : 'warning: '}${oldCode.message}`)

  const lines = [...remarks.map(plain), `${style(colour, title)} ${plain(verdict.message)}`]
  return `${evidence.join('')}\n${lines.join('\n')}\n`
}
