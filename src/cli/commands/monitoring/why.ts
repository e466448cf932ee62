import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiProject, WhyAnswer } from '../../../api/types.ts'
import { CliError, codeOf, messageOf, P2PError } from '../../../base/errors.ts'
import { isServiceName } from '../../../base/services/service-name.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { eventText } from '../../output/event-text.ts'
import { problemLines } from '../../output/problem-text.ts'
import { otherProblems, partsOfAnswer } from '../../../telemetry/contract/problem-parts.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { findProject } from '../../../client/session/find-project.ts'

type Kind = WhyAnswer['kind']

/** The leader may run a test container on each node of a project. */
const PROJECT_TIMEOUT_MS = 120_000
const STATE_STYLES = { well: 'green', degraded: 'yellow', down: 'red', stopped: 'dim' } as const
/** These error codes mean that no service, node or host (whichever was requested) has the given name. */
const UNKNOWN: ReadonlySet<string> = new Set([
  'P2P_NETWORK_NODE_UNKNOWN',
  'P2P_SERVICE_NOT_FOUND',
  'P2P_HTTP_NOT_FOUND',
])

export function register(command: Command, wrap: ActionWrapper): void {
  whyCommand(command).action(wrap(why))
}

const whyCommand = (command: Command) =>
  withReport(command.argument('<name>'))
    .addOption(
      new Option('--kind <kind>', 'what the name refers to, if it is ambiguous').choices(['service', 'node', 'host']),
    )
    .addHelpText(
      'after',
      `
Examples:
  p2p why hello
  p2p why worker-2
  p2p why shop.example          find out why a site is not responding
`,
    )

/** `p2p why NAME`: looks the name up as a project, then as a service, then as a node, then as a host. */
async function why(cli: CliContext, name: string, flags: FlagsOf<typeof whyCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const ask = (kind: Kind): Promise<WhyAnswer> => session.call('GET /api/why/{kind}/{name}', { params: { kind, name } })
  const project = flags.kind === undefined && isServiceName(name) ? await findProject(session, name) : undefined
  if (project) {
    const answers = await projectAnswers(session, project)
    const pushed = await pushText(session, name)
    return show(cli, flags.output, answers, () => pushed + changeText(project, pushed) + projectText(cli, answers))
  }
  try {
    const answer = flags.kind ? await ask(flags.kind) : await firstOf(kindsOf(name), ask)
    const pushed = answer.kind === 'node' ? '' : await pushText(session, name)
    await show(cli, flags.output, answer, () => pushed + answerText(cli, answer))
  } catch (error) {
    // A project does not exist until its first push has been accepted.
    const pushed = flags.kind || !(error instanceof CliError) ? '' : await pushText(session, name)
    if (pushed === '') throw error
    await show(cli, flags.output, [], () => pushed)
  }
}

async function projectAnswers(session: Session, { name: project, services }: ApiProject): Promise<WhyAnswer[]> {
  try {
    const request = { params: { project }, timeoutMs: PROJECT_TIMEOUT_MS }
    return (await session.call('GET /api/projects/{project}/why', request)).answers
  } catch (error) {
    // A leader of 3.20 lacks the route.
    if (codeOf(error) !== 'P2P_HTTP_NOT_FOUND') throw error
  }

  const answers: WhyAnswer[] = []
  for (const name of services)
    answers.push(await session.call('GET /api/why/{kind}/{name}', { params: { kind: 'service', name } }))
  return answers
}

/** Says why a project differs from its branch, and what its last push warned of. @param name of the project, or one of its services or hosts */
async function pushText(session: Session, name: string): Promise<string> {
  const { attention = [], notices = [] } = await session.call('GET /api/status')
  const problems = [...attention, ...notices].filter(({ cause }) => cause === 'repository')
  if (problems.length === 0) return ''
  const { projects } = await session.call('GET /api/projects')
  const project = projects.find(({ services, hosts }) => [...services, ...hosts].includes(name))?.name ?? name
  const own = problems.filter(({ id }) => id.split('/')[1] === project)
  return [...Map.groupBy(own, ({ title }) => title)]
    .map(([title, group]) => {
      const lines = group.flatMap(({ severity, detail, remedy }) => (severity === 'info' ? detail : [detail, remedy]))
      return `${plain(title)}\n${lines.map((line) => `  ${plain(line)}\n`).join('')}\n`
    })
    .join('')
}

/** Returns the kinds to try, in order. Service names never contain a dot, and node IDs rarely do. */
function kindsOf(name: string): Kind[] {
  return /[./:]/.test(name) ? ['host', 'node'] : ['service', 'node', 'host']
}

async function firstOf(kinds: readonly Kind[], ask: (kind: Kind) => Promise<WhyAnswer>): Promise<WhyAnswer> {
  const refusals: string[] = []
  for (const kind of kinds) {
    try {
      return await ask(kind)
    } catch (error) {
      // The name may not be a valid host.
      if (!isUnknown(error) && kind !== 'host') throw error
      refusals.push(messageOf(error))
    }
  }
  // We cannot tell whether the user meant a service, a node or a host, so show the suggestions for all of them.
  throw new CliError('P2P_CLI_USAGE', refusals.join('. ').replaceAll('?. ', '? '))
}

function isUnknown(error: unknown): boolean {
  return error instanceof P2PError && UNKNOWN.has(error.code)
}

/** Names the running operation, or else a last deploy that did not succeed, with its cause unless that is already `shown`. */
function changeText({ name, operation, deploy }: ApiProject, shown: string): string {
  if (operation) {
    const { id, kind, service = name } = operation
    return `Operation ${id} (${kind} ${plain(service)}) is in progress. Follow it with p2p operations ${id} --follow, or cancel it with p2p operations cancel ${id}\n`
  }
  if (deploy?.state !== 'failed') return ''
  const result = deploy.cancelled_by === undefined ? 'failed' : 'was cancelled'
  const cause = plain(deploy.steps.find(({ state }) => state === 'failed')?.reason ?? deploy.reason ?? '')
  const quoted = result !== 'failed' || shown.includes(cause) ? '' : `  ${cause}\n`
  return `The last deploy of ${name} ${result}. To see how: p2p history ${name} --follow\n${quoted}`
}

/** Explains each service that needs attention, but a shared cause only once. The other services get one line each. */
function projectText(cli: CliContext, answers: readonly WhyAnswer[]): string {
  const style = styler(cli.output, cli.environment)
  const { fine = [], ill = [] } = Object.groupBy(answers, ({ state }) =>
    state === 'well' || state === 'stopped' ? 'fine' : 'ill',
  )
  const lines = fine.map(({ state, summary }) => `${style(STATE_STYLES[state], plain(summary))}\n`).join('')

  const byCause = Map.groupBy(ill, (answer) => (answer.cause ? `${answer.cause.text}\n${answer.remedy}` : answer))
  const sections = [...byCause.values()].map((sharing) => causeText(cli, sharing))
  return [...sections, lines].filter((text) => text !== '').join('\n')
}

/** Gives each service's summary, followed by the details of the first. The logs of all are shown, because any may have the error. */
function causeText(cli: CliContext, answers: readonly WhyAnswer[]): string {
  const style = styler(cli.output, cli.environment)
  const [first, ...others] = answers as [WhyAnswer, ...WhyAnswer[]]
  const summaries = others.map(({ state, summary }) => `${style(STATE_STYLES[state], plain(summary))}\n`)
  return summaries.join('') + answerText(cli, { ...first, logs: answers.flatMap(({ logs }) => logs) }, answers)
}

/** Shows each part of the main problem under its heading. The first heading says when it began. */
function diagnosisText(cli: CliContext, answer: WhyAnswer): string {
  const style = styler(cli.output, cli.environment)
  const since = answer.cause?.since
  const when = since === undefined ? '' : ` (${relativeTime(Date.parse(since), cli.wallMs())})`
  const { symptom, reason, evidence, trace_id: traceId, next_step: step, advice } = partsOfAnswer(answer)

  const sections = Object.entries({
    Problem: [symptom],
    [answer.state === 'well' ? 'Last problem' : 'Cause']: [reason],
    Evidence: evidence,
    Example: [traceId && `p2p trace ${traceId}`],
    'What to do': [step, advice],
  })
  return sections
    .map(([heading, lines]) => ({ heading, text: lines.map((line) => (line ? `  ${plain(line)}\n` : '')).join('') }))
    .filter(({ text }) => text !== '')
    .map(({ heading, text }, index) => `\n${style('bold', heading)}${index === 0 ? when : ''}\n${text}`)
    .join('')
}

/** @param sharing all answers that have this one's cause */
function answerText(cli: CliContext, answer: WhyAnswer, sharing: readonly WhyAnswer[] = [answer]): string {
  const { state, summary, cause, before, logs } = answer
  const style = styler(cli.output, cli.environment)
  const parts = [`${style(STATE_STYLES[state], plain(summary))}\n`, diagnosisText(cli, answer)]

  for (const problem of otherProblems(sharing)) {
    const when = relativeTime(Date.parse(problem.since), cli.wallMs())
    const lines = problemLines(problem).map((line) => `  ${line}\n`)
    parts.push(`\n${style('bold', `Another problem: ${plain(problem.title)}`)} (${when})\n${lines.join('')}`)
  }

  if (before.length > 0) {
    const title = cause ? 'Preceding events' : 'Recent events'
    parts.push(
      `\n${style('bold', title)}\n${before
        .toReversed()
        .map((event) => indented(eventText(event, style)))
        .join('')}`,
    )
  }
  if (logs.length > 0) {
    const texts = logs.map(({ node_id: node, logger_name: logger, message }) => JSON.stringify([node, logger, message]))
    const lines = logs.flatMap(({ timestamp, node_id: node, level, logger_name: logger, message }, at) => {
      if (texts.lastIndexOf(texts[at] as string) !== at) return []
      const count = texts.filter((text) => text === texts[at]).length
      const place = `${style('cyan', plain(node))} ${plain(logger)}`
      return `  ${style('dim', plain(timestamp).slice(0, 19).replace('T', ' '))} ${plain(level).padEnd(8)} ${place}: ${plain(message)}${count > 1 ? ` (${count} times)` : ''}\n`
    })
    parts.push(`\n${style('bold', 'Recent warnings and errors')}\n${lines.join('')}`)
  }
  return parts.join('')
}

function indented(text: string): string {
  return text.replace(/^(?=.)/gm, '  ')
}
