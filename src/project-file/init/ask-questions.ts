/* Puts the questions of `p2p init` to a user at a terminal. */
import { messageOf, P2PError } from '../../base/errors.ts'
import { looksLikeSecret } from '../../base/text/variables.ts'
import { askText } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { askSecret } from '../../client/prompt.ts'
import { connect, type ConnectionFlags, type Session } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'
import { questionText, type VariableQuestion } from '../../pushes/contract/setup.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { addVariables, type Proposal } from './proposal.ts'
import { openQuestions } from './propose-questions.ts'

/** Adds plain answers to the proposal, and stores secret ones in the cluster. A skipped question stays open. */
export async function askQuestions(cli: CliContext, flags: ConnectionFlags, proposal: Proposal): Promise<void> {
  await askCommands(cli, proposal)
  await askAboutUploads(cli, proposal)

  const questions = openQuestions(proposal)
  if (questions.length === 0) return
  const session = await sessionForSecrets(cli, flags, proposal.name)

  for (const question of questions) {
    if (question.isSecret && !session) continue

    const { variable } = question
    const value = await readAnswer(cli, question)
    if (value === '') continue

    if (!question.isSecret && !looksLikeSecret(variable, value)) addAnswer(proposal, question, value)
    else if (await storeSecret(cli, session, proposal.name, { ...question, value })) proposal.questions.delete(variable)
    else proposal.questions.set(variable, { ...question, isSecret: true, suggestion: undefined })
  }
}

async function askCommands(cli: CliContext, proposal: Proposal): Promise<void> {
  for (const draft of proposal.drafts) {
    const [warning] = proposal.commandWarnings(draft)
    if (warning === undefined) continue

    cli.stderr.write(`warning: ${plain(warning)}\n`)
    const command = (await askText(cli, `  Command that starts ${draft.key} (Enter skips it): `)).trim()
    if (command !== '') proposal.setCommand(draft, command)
  }
}

/** Only "yes" makes uploads public. The warning stays if the user skips the question. */
async function askAboutUploads(cli: CliContext, proposal: Proposal): Promise<void> {
  for (const { draft, serve, warning } of proposal.privateUploads) {
    const paths = plain(Object.keys(serve).join(', '))
    const typed = await askText(
      cli,
      `May anyone read all uploads of ${draft.key} at ${paths}, without signing in? [y/N] `,
    )
    const answer = typed.trim().toLowerCase()

    if (/^y(es)?$/.test(answer)) draft.keys.serve = serve
    if (/^(y|yes|n|no)$/.test(answer)) proposal.warnings.delete(warning)
  }
}

/** Returns undefined without a cluster, or if the project runs already, because a new value would restart it. */
async function sessionForSecrets(cli: CliContext, flags: ConnectionFlags, name: string): Promise<Session | undefined> {
  try {
    const session = await connect(cli, flags)
    const { projects } = await session.call('GET /api/projects')
    return projects.some((project) => project.name === name && project.services.length > 0) ? undefined : session
  } catch (error) {
    if (error instanceof P2PError) return undefined
    throw error
  }
}

async function readAnswer(cli: CliContext, question: VariableQuestion): Promise<string> {
  const { variable, isSecret, suggestion } = question
  cli.stderr.write(`${plain(questionText(question))}.\n`)
  if (isSecret) return askSecret(cli, `  ${variable} (stored in the cluster; Enter skips it)`)

  const hint = suggestion === undefined ? '(Enter skips it)' : `[${plain(suggestion)}]`
  const typed = await askText(cli, `  ${variable} ${hint}: `)
  return typed.trim() || (suggestion ?? '')
}

/** A worker runs the same code as the service that asked, so it needs the value too. */
function addAnswer({ drafts }: Proposal, { variable, services }: VariableQuestion, value: string): void {
  const paths = drafts.filter(({ key }) => services.includes(key)).map(({ keys }) => keys.path)

  for (const draft of drafts) {
    const sharesCode = draft.keys.path !== undefined && paths.includes(draft.keys.path) && !draft.isSite
    if (sharesCode || services.includes(draft.key)) addVariables(draft, { [variable]: escapePlaceholders(value) })
  }
}

/** @returns whether it was stored */
async function storeSecret(
  cli: CliContext,
  session: Session | undefined,
  project: string,
  { variable, isListed, value }: VariableQuestion & { value: string },
): Promise<boolean> {
  if (!session) {
    cli.stderr.write('  That value looks like a secret, so it is not written to the file\n')
    return false
  }

  try {
    const body = { variables: [{ name: variable, value, is_secret: true }], create: true }
    const name = `${project}/${variable}`
    if (isListed) await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value } })
    else await session.call('POST /api/projects/{project}/variables', { params: { project }, body })

    cli.stderr.write(`  Stored as the secret ${name}\n`)
    return true
  } catch (error) {
    if (!(error instanceof P2PError)) throw error
    cli.stderr.write(`  ${variable} was not stored: ${plain(messageOf(error))}\n`)
    return false
  }
}
