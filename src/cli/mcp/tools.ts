import { z } from 'zod'
import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { connect } from '../../client/session/connect.ts'
import { requireWithinRoot } from '../../client/within-root.ts'
import { projectFileOf } from '../../project-file/project/read-project.ts'
import { isFolder } from '../../project-file/service/service-folder.ts'
import { listProposals } from '../commands/pushes/proposals.ts'
import { proposalLine } from '../output/proposal-text.ts'
import { runCli } from '../run-cli.ts'
import type { AgentPreviews } from './agent-previews.ts'
import { CREATE_AGENT_TOKEN } from './agent-token.ts'
import { PREVIEW_REQUEST } from './preview-request.ts'
import { searchDocs } from './search-docs.ts'

export interface Tool<Input extends z.ZodObject = z.ZodObject> {
  description: string
  input: Input
  /** Says how to get what a long answer omits. */
  more: string
  /** Set if it changes files or the cluster. */
  writes?: true
  /** Set if its answer quotes no app and no visitor. */
  isTrusted?: true
  /** Writes the answer to the context's streams. @returns the exit code */
  run(cli: CliContext, input: z.output<Input>, previews: AgentPreviews): Promise<number>
}

const tool = <Input extends z.ZodObject>(definition: Tool<Input>): Tool => definition

const TEXT = z.string().min(1).max(200)
const NAME = TEXT.describe('A project (shop), service (shop-web) or preview (shop-preview-NAME)')
const FOLDER = z.string().min(1).max(1_024).default('.').describe("The app's folder")
const PREVIEW = TEXT.optional().describe('A name for the preview, such as fix-cart. Omit it for production')
const READ_LOGS = 'Use history with "build", or logs with "grep"'

/** Runs a command. No value is ever parsed as an option. */
function command(
  cli: CliContext,
  name: string,
  operands: readonly (string | number | undefined)[] = [],
  flags: Readonly<Record<string, string | number | boolean | undefined>> = {},
): Promise<number> {
  const options = Object.entries(flags).flatMap(([flag, value]) =>
    value === undefined || value === false ? [] : value === true ? `--${flag}` : `--${flag}=${value}`,
  )
  const words = operands.flatMap((word) => (word === undefined ? [] : String(word)))
  return runCli({ ...cli, argv: [...name.split(' '), ...options, ...(words.length > 0 ? ['--', ...words] : [])] })
}

/** Compose reads files and variables from anywhere on this computer, so only p2p.yaml is accepted. */
function projectFile(cli: CliContext, folder: string): string {
  requireWithinRoot(cli, folder)
  if (!isFolder(cli, folder)) throw usageError(`${folder} is not a folder. Pass the folder that has p2p.yaml`)
  const file = projectFileOf(cli, folder)
  if (file === undefined) throw usageError(`${folder} has no p2p.yaml. Call init first`)
  requireWithinRoot(cli, file)
  return file
}

/** The tools promise that production waits for a user, which only an agent's token guarantees. */
async function requireAgent(cli: CliContext, danger = 'would not wait for approval'): Promise<void> {
  if ((await connect(cli, {})).login.program === 'agent') return
  throw usageError(
    `${cli.tokenSource?.variable} is not an agent's token, so this ${danger}. Ask an admin to run: ${CREATE_AGENT_TOKEN}`,
  )
}

export const TOOLS: Readonly<Record<string, Tool>> = {
  status: tool({
    description:
      "Start here. Shows your project's health and problems, its previews, and the proposals that await approval.",
    input: z.strictObject({}),
    more: 'Use why for one project or service',
    async run(cli) {
      const exitCode = (await command(cli, 'status')) || (await command(cli, 'previews'))
      if (exitCode === 0)
        for (const proposal of await listProposals(await connect(cli, {})))
          cli.output.write(proposalLine(proposal, cli.wallMs()))
      return exitCode
    },
  }),
  why: tool({
    description: "Explains why something is unhealthy, with the app's own error and a fix. Try it before logs.",
    input: z.strictObject({ name: TEXT.describe('A project, service, preview or hostname') }),
    more: 'Name one service',
    run: (cli, { name }) => command(cli, 'why', [name]),
  }),
  logs: tool({
    description: 'Returns the newest log lines. For earlier ones, set "until" to the time of the first line.',
    input: z.strictObject({
      name: NAME,
      grep: TEXT.optional().describe('Words that each line must contain'),
      level: z.enum(['INFO', 'WARNING', 'ERROR']).optional().describe('Minimum level'),
      since: TEXT.optional().describe('Such as 10m, or an ISO time'),
      until: TEXT.optional(),
      limit: z.int().min(1).max(200).default(50),
    }),
    more: 'Narrow the search with "grep", "since", "until" or "limit"',
    run: (cli, { name, ...filter }) => command(cli, 'logs', [name], filter),
  }),
  metrics: tool({
    description: "Graphs a hostname's requests, errors and latency, or a service's calls.",
    input: z.strictObject({
      name: NAME.describe('A project, service or hostname'),
      range: z.enum(['15m', '1h', '6h', '1d', '7d', '30d']).default('1h'),
    }),
    more: 'Name one hostname',
    async run(cli, { name, range }) {
      const { projects } = await (await connect(cli, {})).call('GET /api/projects')
      const project = projects.find((each) => each.name === name)
      const names = project ? (project.hosts.length > 0 ? project.hosts : project.services) : [name]
      let exitCode = 0
      for (const each of names)
        exitCode ||= await command(cli, 'metrics', [], { [each.includes('.') ? 'host' : 'service']: each, range })
      return exitCode
    },
  }),
  database: tool({
    description: "Shows PostgreSQL's locks, sessions, costliest queries and largest tables, without values.",
    input: z.strictObject({ name: TEXT.describe('A database (shop-db), or a project that has one') }),
    more: 'Use why for the lock that matters',
    run: (cli, { name }) => command(cli, 'db status', [name]),
  }),
  history: tool({
    description:
      "Lists a project's revisions and why they failed. It also resumes waiting for a deploy whose call was cancelled or timed out.",
    input: z.strictObject({
      name: NAME,
      build: z.int().min(1).optional().describe("Print this revision's build log"),
      follow: z.boolean().optional().describe('Wait for the latest deploy, and show its result'),
    }),
    more: 'The end usually has the error. To see the rest, run the build locally',
    run: (cli, { name, ...flags }) => command(cli, 'history', [name], flags),
  }),
  docs: tool({
    description: 'Searches the manual, which describes every key of p2p.yaml and every error code.',
    input: z.strictObject({ query: TEXT.describe('Keywords, or the name of a section') }),
    more: 'Search with keywords to get single sections',
    isTrusted: true,
    async run(cli, { query }) {
      cli.output.write(searchDocs(query))
      return 0
    },
  }),
  init: tool({
    description: 'Inspects an app and writes its p2p.yaml, with its guesses as comments. It overwrites nothing.',
    input: z.strictObject({ folder: FOLDER, name: TEXT.optional().describe("The project. Default: your token's") }),
    more: 'Read the file',
    writes: true,
    isTrusted: true,
    async run(cli, { folder, name }) {
      requireWithinRoot(cli, folder)
      const { projects = [] } = name === undefined ? await (await connect(cli, {})).call('GET /auth/session') : {}
      if (projects.length > 1) throw usageError(`Set "name" to one of your projects: ${projects.join(', ')}`)
      return command(cli, 'init', [name ?? projects[0]], { from: folder })
    },
  }),
  plan: tool({
    description:
      'Checks p2p.yaml, and shows what a deploy would change or why it would be refused. It changes nothing.',
    input: z.strictObject({ folder: FOLDER, preview: PREVIEW }),
    more: 'Fix the first problems, and plan again',
    run: (cli, { folder, preview }) => command(cli, 'plan', [projectFile(cli, folder)], { preview, prune: true }),
  }),
  try: tool({
    description:
      'Deploys the app as a private rehearsal, runs the "test" of p2p.yaml against it, and checks that its data survives new instances. The rehearsal stays until the next try, for request, exec, logs, why and database. If the call times out, it continues: call try again to get its verdict.',
    input: z.strictObject({
      folder: FOLDER,
      deadline: z.int().min(1).max(3_600).default(600).describe('Seconds for the test'),
      restart: z.boolean().optional().describe('Abandon a try whose verdict you have not received'),
    }),
    more: READ_LOGS,
    writes: true,
    run: (cli, { folder, deadline, restart = false }, previews) =>
      previews.rehearse(cli, projectFile(cli, folder), { deadlineMs: deadline * 1_000, restart }),
  }),
  request: tool({
    description:
      'Sends an HTTP request to your rehearsal or preview. It keeps cookies and follows redirects, like a browser.',
    input: PREVIEW_REQUEST.extend({
      preview: TEXT.optional().describe('One that you deployed (shop-preview-NAME). Default: the rehearsal'),
    }),
    more: 'Use "find" for one part of the page',
    writes: true,
    run: (cli, { preview, ...request }, previews) => previews.request(cli, preview, request),
  }),
  exec: tool({
    description:
      'Runs a shell command with the files, variables and database of a service in your rehearsal or preview. Production never runs it: what production needs belongs in p2p.yaml.',
    input: z.strictObject({
      service: TEXT.describe("The rehearsal's service by its key (web), or a full name (shop-preview-NAME-web)"),
      command: z.string().min(1).max(32_768),
      timeout: z.int().min(1).max(600).default(50).describe('Seconds'),
    }),
    more: 'Filter the output with grep or tail',
    writes: true,
    async run(cli, { service, command: line, timeout }, previews) {
      await requireAgent(cli, 'could reach production')
      const name = await previews.serviceNamed(cli, service)
      const exitCode = await command(cli, 'exec', [name, 'sh', '-c', line], { timeout: `${timeout}s` })
      cli.output.write(`\nExit code ${exitCode}\n`)
      return exitCode === 0 ? 0 : 1
    },
  }),
  deploy: tool({
    description:
      'Without "preview": proposes the deploy to production, where a user must approve it. Do that only after try has passed. With it: runs the app at a host that users can visit. This can take minutes, and continues if the call is cancelled.',
    input: z.strictObject({
      folder: FOLDER,
      preview: PREVIEW,
      reason: TEXT.optional().describe('One line for the approver'),
    }),
    more: READ_LOGS,
    writes: true,
    async run(cli, { folder, preview, reason }) {
      const file = projectFile(cli, folder)
      if (preview === undefined) await requireAgent(cli)
      return command(cli, 'deploy', [file], { preview, reason, prune: true, yes: true })
    },
  }),
  rollback: tool({
    description:
      'Proposes to return a project to an earlier revision, which a user must approve. Data is not rolled back.',
    input: z.strictObject({
      name: TEXT.describe('The project'),
      revision: z.int().min(1).optional().describe('From history. Default: the last one that worked'),
    }),
    more: READ_LOGS,
    writes: true,
    async run(cli, { name, revision }) {
      await requireAgent(cli)
      return command(cli, 'rollback', [name, revision], { yes: true })
    },
  }),
}
