/* Reads the checks of a commit from the APIs of GitHub, GitLab and Gitea. */
import { z } from 'zod'
import type { Check } from '../../plan/commit-checks.ts'
import { type Forge, type ForgeAccess, ForgeRefusal, readResource } from './forge.ts'

const PAGES_MAX = 10
const PAGE_SIZE = 100
/** Scheduled and manual workflows also name the branch's head, but do not test it. */
const TESTING_EVENTS: ReadonlySet<string> = new Set(['push', 'pull_request', 'merge_group'])

/** The results of all three forges. Any other value means that the check has yet to end. */
const STATES: ReadonlyMap<string, Check['state']> = new Map([
  ['success', 'passed'],
  ['neutral', 'ignored'],
  ['skipped', 'ignored'],
  ['failure', 'failed'],
  ['failed', 'failed'],
  ['error', 'failed'],
  ['warning', 'failed'],
  ['cancelled', 'failed'],
  ['canceled', 'failed'],
  ['timed_out', 'failed'],
  ['startup_failure', 'failed'],
  ['stale', 'failed'],
])

const TOKEN_NEEDS = {
  github: '"Commit statuses" and "Actions: read"',
  gitlab: 'the scope api',
  gitea: 'the scope write:repository',
}

const RUN = z.object({
  id: z.number(),
  name: z.string().nullish(),
  status: z.string(),
  conclusion: z.string().nullish(),
})
const WORKFLOW_RUN = RUN.extend({
  event: z.string(),
  workflow_id: z.number(),
  check_suite_id: z.number().optional(),
  head_branch: z.string().nullish(),
})
const CHECK_RUN = RUN.extend({
  app: z.object({ slug: z.string().optional() }).nullish(),
  check_suite: z.object({ id: z.number() }).nullish(),
})
const GITLAB_JOB = z.object({
  id: z.number(),
  name: z.string(),
  status: z.string(),
  ref: z.string().nullish(),
  allow_failure: z.boolean().nullish(),
  pipeline_id: z.number().nullish(),
})

/** A paginated resource. */
interface List<Item> {
  path: (commit: string) => string
  items: z.ZodType<Item[]>
}

function list<Item>(path: List<Item>['path'], items: z.ZodType<Item[]>): List<Item> {
  return { path, items }
}

const GITHUB = {
  statuses: list(
    (commit) => `commits/${commit}/status?`,
    z
      .object({ statuses: z.array(z.object({ context: z.string(), state: z.string() })) })
      .transform(({ statuses }) => statuses),
  ),
  workflowRuns: list(
    (commit) => `actions/runs?head_sha=${commit}&exclude_pull_requests=true&`,
    z.object({ workflow_runs: z.array(WORKFLOW_RUN) }).transform((body) => body.workflow_runs),
  ),
  checkRuns: list(
    (commit) => `commits/${commit}/check-runs?filter=latest&`,
    z.object({ check_runs: z.array(CHECK_RUN) }).transform((body) => body.check_runs),
  ),
}

const GITLAB = {
  jobs: list((commit) => `repository/commits/${commit}/statuses?`, z.array(GITLAB_JOB)),
  schedules: list(
    (commit) => `pipelines?sha=${commit}&source=schedule&`,
    z.array(z.object({ id: z.number(), source: z.string().optional() })),
  ),
}

const GITEA_STATUSES = list(
  (commit) => `commits/${commit}/status?`,
  z
    .object({ statuses: z.array(z.object({ context: z.string(), status: z.string() })).nullable() })
    .nullable()
    .transform((body) => body?.statuses ?? []),
)

const COMMIT = z.union([
  z.object({ message: z.string() }),
  z.object({ commit: z.object({ message: z.string() }) }).transform(({ commit }) => commit),
])

/** What the cluster asks a forge about the commits that wait for their checks. Every method throws if there is no complete answer. */
export interface ForgeChecks {
  /** Tries each request that `read` needs. @param ref a commit or branch @returns the forge, marked with what the token cannot read */
  probe(forge: Forge, ref: string, access: ForgeAccess): Promise<Forge>
  read(forge: Forge, commit: string, access: ForgeAccess): Promise<Check[]>
  readMessage(forge: Forge, commit: string, access: ForgeAccess): Promise<string>
}

export const forgeChecks: ForgeChecks = {
  async probe({ kind, api }, ref, access) {
    const forge = { kind, api }
    const open = (resource: List<unknown>) => readPage(forge, resource, encodeURIComponent(ref), access, 1)

    if (kind === 'gitea') await open(GITEA_STATUSES)
    if (kind === 'gitlab') for (const resource of Object.values(GITLAB)) await open(resource)
    if (kind !== 'github') return forge

    await open(GITHUB.statuses)
    await open(GITHUB.workflowRuns)
    try {
      await open(GITHUB.checkRuns)
      return forge
    } catch (error) {
      // GitHub offers fine-grained tokens no permission for the check runs of a private repository.
      if (error instanceof ForgeRefusal && error.cause === 'token') return { ...forge, hidesCheckRuns: true }
      throw error
    }
  },

  async read(forge, commit, access) {
    const all = <Item>(resource: List<Item>): Promise<Item[]> => readList(forge, resource, commit, access)

    if (forge.kind === 'gitlab') return gitlabChecks(await all(GITLAB.jobs), await all(GITLAB.schedules))
    if (forge.kind === 'gitea')
      return (await all(GITEA_STATUSES)).map(({ context, status }) => ({ name: context, state: stateOf(status) }))

    const statuses = await all(GITHUB.statuses)
    const checkRuns = forge.hidesCheckRuns ? [] : await all(GITHUB.checkRuns)
    // These are read last, so that the workflow of every job is among them.
    const workflowRuns = await all(GITHUB.workflowRuns)
    return [
      ...statuses.map(({ context, state }) => ({ name: context, state: stateOf(state) })),
      ...githubChecks(workflowRuns, checkRuns),
    ]
  },

  async readMessage({ kind, api }, commit, access) {
    const path = kind === 'gitlab' ? 'repository/commits' : 'git/commits'
    const query = kind === 'gitea' ? '?stat=false&files=false' : ''
    return COMMIT.parse(await readResource(`${api}/${path}/${commit}${query}`, access)).message
  },
}

/** Says why the checks cannot be read, and how to fix a token. */
export function checksErrorText({ kind }: Forge, error: Error): string {
  const isToken = error instanceof ForgeRefusal && error.cause === 'token' && kind !== 'bitbucket'
  const fix = isToken ? `. Run p2p repos add with --token and a token that has ${TOKEN_NEEDS[kind]}` : ''
  return `Cannot read the checks: ${error.message}${fix}`
}

/** A job that waits for another has no check run yet, so each workflow is a check too. */
function githubChecks(
  workflowRuns: readonly z.infer<typeof WORKFLOW_RUN>[],
  checkRuns: readonly z.infer<typeof CHECK_RUN>[],
): Check[] {
  const testing = workflowRuns.filter(({ event }) => TESTING_EVENTS.has(event))
  const workflows = latestOf(testing, (run) => [run.workflow_id, run.event, run.head_branch])
  const checks = workflows.map((run): Check => ({ ...checkOf(run), branch: run.head_branch ?? undefined }))

  for (const run of latestOf(checkRuns, ({ name, check_suite: suite }) => [name, suite?.id])) {
    const check = checkOf(run)
    const workflow = workflows.find(({ check_suite_id: suite }) => suite === run.check_suite?.id)
    if (workflow) checks.push(jobOf(check, workflow))
    else if (run.app?.slug !== 'github-actions') checks.push(check)
  }
  return checks
}

/** Only its workflow's result shows whether a job was allowed to fail. */
function jobOf(job: Check, workflow: z.infer<typeof WORKFLOW_RUN>): Check {
  const branch = workflow.head_branch ?? undefined
  if (job.state !== 'failed') return { ...job, branch }

  const { state } = checkOf(workflow)
  return { ...job, branch, state: state === 'passed' ? 'ignored' : state }
}

function checkOf({ name, status, conclusion }: z.infer<typeof RUN>): Check {
  return { name: name ?? 'unnamed', state: status === 'completed' ? stateOf(conclusion ?? '') : 'pending' }
}

/** The pipeline's own status is of no use, because it includes the statuses of deploys. */
function gitlabChecks(
  jobs: readonly z.infer<typeof GITLAB_JOB>[],
  pipelines: readonly { id: number; source?: string | undefined }[],
): Check[] {
  const scheduled = new Set(pipelines.filter(({ source }) => source === 'schedule').map(({ id }) => id))
  const testing = jobs.filter((job) => !scheduled.has(job.pipeline_id ?? 0))

  return latestOf(testing, ({ name, ref }) => [name, ref]).map(({ name, ref, status, allow_failure: mayFail }) => ({
    name,
    branch: ref ?? undefined,
    state: mayFail && status !== 'success' ? 'ignored' : stateOf(status),
  }))
}

function stateOf(result: string): Check['state'] {
  return STATES.get(result) ?? 'pending'
}

/** Keeps the run with the highest ID of each key. */
function latestOf<Run extends { id: number }>(runs: readonly Run[], keyOf: (run: Run) => unknown[]): Run[] {
  const oldestFirst = runs.toSorted((a, b) => a.id - b.id)
  return [...new Map(oldestFirst.map((run) => [JSON.stringify(keyOf(run)), run])).values()]
}

async function readList<Item>(
  forge: Forge,
  resource: List<Item>,
  commit: string,
  access: ForgeAccess,
): Promise<Item[]> {
  // Gitea's admin chooses the largest page, so only an empty one is known to be the last.
  const fullPage = forge.kind === 'gitea' ? 1 : PAGE_SIZE
  const items: Item[] = []

  for (let page = 1; page <= PAGES_MAX; page++) {
    const found = await readPage(forge, resource, commit, access, page)
    items.push(...found)
    if (found.length < fullPage) return items
  }
  throw new Error(`the commit has ${items.length} or more checks, which is too many`)
}

async function readPage<Item>(
  { kind, api }: Forge,
  { path, items }: List<Item>,
  commit: string,
  access: ForgeAccess,
  page: number,
): Promise<Item[]> {
  const size = kind === 'gitea' ? 'limit' : 'per_page'
  const body = await readResource(`${api}/${path(commit)}${size}=${PAGE_SIZE}&page=${page}`, access)

  const parsed = items.safeParse(body)
  if (!parsed.success) throw new Error("the forge's response has an unknown format")
  return parsed.data
}
