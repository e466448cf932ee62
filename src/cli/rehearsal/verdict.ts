import { plain, type styler } from '../../client/terminal/style.ts'

export type RehearsalStep = 'deploy' | 'start' | 'test' | 'restart' | 'data'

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
  /** The last warnings and errors of the services, after a failure. */
  logs: { service: string; message: string }[]
  /** The end of the output of the deploy or the test, if that has failed. */
  output?: string
}

export function hasPassedOrStarted({ verdict }: RehearsalVerdict): boolean {
  return verdict === 'passed' || verdict === 'unproven'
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
    'After the instances were replaced': verdict.lost_pages,
    'Not checked, because no page shows what these wrote': verdict.unchecked_writes,
    'Data that no volume holds': verdict.outside_volumes.map(({ service, text }) => `${service}: ${text}`),
    [`Last errors and warnings (p2p logs ${verdict.preview})`]: verdict.logs.map(
      ({ service, message }) => `${service}: ${message}`,
    ),
  }

  const evidence = Object.entries(sections).flatMap(([heading, lines]) =>
    lines.length === 0 ? [] : `\n${heading}\n${lines.map((line) => `  ${plain(line)}\n`).join('')}`,
  )
  return `${evidence.join('')}\n${style(colour, title)} ${plain(verdict.message)}\n`
}
