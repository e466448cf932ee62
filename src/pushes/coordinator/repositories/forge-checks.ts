/* Reads the checks of a commit from the APIs of GitHub, GitLab and Gitea. */
import { z } from 'zod'
import type { Check } from '../../plan/commit-checks.ts'
import { type Forge, type ForgeAccess, ForgeRefusal, readResource } from './forge.ts'

const PAGES_MAX = 10
const PAGE_SIZE = 100
/** The events of GitHub that start a workflow for a branch. Scheduled and manual workflows also name the branch's head, but do not test it. */
const BRANCH_EVENTS: ReadonlySet<string> = new Set(['push', 'pull_request', 'pull_request_target', 'merge_group'])
/** GitHub's own workflows have the event `dynamic`. Unlike CodeQL, these ones do not test the commit that they name. */
const UPKEEP_WORKFLOW = /^dynamic\/(dependabot|dependency-graph|copilot)/
/** GitHub creates a chained run within seconds of the end of the run that it follows. */
const CHAIN_DELAY_MS = { min: -5_000, max: 60_000 }
/** GitLab allows children and grandchildren. */
const CHILD_LEVELS_MAX = 2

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
const TIME_MS = z
  .string()
  .nullish()
  .transform((text) => Date.parse(text ?? '') || 0)
const WORKFLOW_RUN = RUN.extend({
  event: z.string(),
  workflow_id: z.number(),
  check_suite_id: z.number().optional(),
  head_branch: z.string().nullish(),
  path: z.string().nullish(),
  created_at: TIME_MS,
  updated_at: TIME_MS,
})
type WorkflowRun = z.infer<typeof WORKFLOW_RUN>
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
type GitlabJob = z.infer<typeof GITLAB_JOB>
const GITLAB_TRIGGER = GITLAB_JOB.extend({
  downstream_pipeline: z.object({ id: z.number(), status: z.string(), sha: z.string().nullish() }).nullish(),
})

/** Reads every page of a resource of one commit. */
type ReadList = <Item>(resource: List<Item>) => Promise<Item[]>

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

const GITLAB_PIPELINE = {
  jobs: (id: number) => list(() => `pipelines/${id}/jobs?`, z.array(GITLAB_JOB)),
  triggers: (id: number) => list(() => `pipelines/${id}/bridges?`, z.array(GITLAB_TRIGGER)),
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
    const all: ReadList = (resource) => readList(forge, resource, commit, access)

    if (forge.kind === 'gitlab') return readGitlabChecks(all, commit)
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
function githubChecks(workflowRuns: readonly WorkflowRun[], checkRuns: readonly z.infer<typeof CHECK_RUN>[]): Check[] {
  const direct = workflowRuns.filter(({ event }) => event !== 'schedule' && event !== 'workflow_run')
  const latest = latestOf(direct, (run) => [run.workflow_id, run.event, run.head_branch])
  const workflows = [...latest, ...chainedRuns(workflowRuns, latest.filter(testsCommit))]
  const checks = workflows.map((run): Check => ({ ...checkOf(run), ...relevanceOf(run) }))

  for (const run of latestOf(checkRuns, ({ name, check_suite: suite }) => [name, suite?.id])) {
    const check = checkOf(run)
    const workflow = workflows.find(({ check_suite_id: suite }) => suite === run.check_suite?.id)
    if (workflow) checks.push(jobOf(check, workflow))
    else if (run.app?.slug !== 'github-actions') checks.push(check)
  }
  return checks
}

function testsCommit({ event, path }: WorkflowRun): boolean {
  if (event === 'dynamic') return !UPKEEP_WORKFLOW.test(path ?? '')
  return event === 'workflow_run' || BRANCH_EVENTS.has(event)
}

function relevanceOf(run: WorkflowRun): Pick<Check, 'branch' | 'needsName'> {
  if (BRANCH_EVENTS.has(run.event)) return { branch: run.head_branch ?? undefined }
  return testsCommit(run) ? {} : { needsName: true }
}

/**
 * Returns the runs that follow a commit's own runs through `on: workflow_run`. GitHub files such a run under the head of the default branch,
 * whichever branch has caused it, and does not say which run it follows. So the times decide, and in doubt every candidate counts.
 */
function chainedRuns(runs: readonly WorkflowRun[], own: readonly WorkflowRun[]): WorkflowRun[] {
  const chained = runs.filter(({ event }) => event === 'workflow_run').toSorted((a, b) => a.id - b.id)
  const follows = (run: WorkflowRun, earlier: WorkflowRun, delayMsMax: number): boolean => {
    const delayMs = run.created_at - earlier.updated_at
    return earlier.status === 'completed' && delayMs >= CHAIN_DELAY_MS.min && delayMs <= delayMsMax
  }

  const prompt: WorkflowRun[] = []
  for (const run of chained)
    if ([...own, ...prompt].some((earlier) => follows(run, earlier, CHAIN_DELAY_MS.max))) prompt.push(run)

  // While one of the commit's own runs is unfinished, a later run may be another branch's, and the real one yet to start.
  if (own.some(({ status }) => status !== 'completed')) return prompt

  // GitHub may have been slow.
  const late = chained
    .filter((run) => !prompt.some(({ workflow_id: workflow }) => workflow === run.workflow_id))
    .filter((run) => own.some((earlier) => follows(run, earlier, Infinity)))
  return [...prompt, ...late]
}

/** Only its workflow's result shows whether a job was allowed to fail. */
function jobOf(job: Check, workflow: WorkflowRun): Check {
  const ofWorkflow = { ...job, ...relevanceOf(workflow) }
  if (job.state !== 'failed') return ofWorkflow

  const { state } = checkOf(workflow)
  return { ...ofWorkflow, state: state === 'passed' ? 'ignored' : state }
}

function checkOf({ name, status, conclusion }: z.infer<typeof RUN>): Check {
  return { name: name ?? 'unnamed', state: status === 'completed' ? stateOf(conclusion ?? '') : 'pending' }
}

/** The pipeline's own status is of no use, because it includes the statuses of deploys. */
async function readGitlabChecks(all: ReadList, commit: string): Promise<Check[]> {
  const jobs = await all(GITLAB.jobs)
  const pipelines = await all(GITLAB.schedules)
  const scheduled = new Set(pipelines.filter(({ source }) => source === 'schedule').map(({ id }) => id))
  const testing = latestJobs(jobs.filter((job) => !scheduled.has(job.pipeline_id ?? 0)))

  const parents = new Set(testing.flatMap((job) => job.pipeline_id ?? []))
  return [...testing.map(gitlabCheckOf), ...(await readDownstreamChecks(all, commit, [...parents]))]
}

/**
 * Reads the pipelines that trigger jobs have started. A commit's statuses leave them out, and a trigger job without a `strategy` passes as soon
 * as its pipeline exists. Each pipeline is a check under the name of its trigger job, and the jobs of a child are checks too.
 */
async function readDownstreamChecks(
  all: ReadList,
  commit: string,
  parents: readonly number[],
  level = 1,
): Promise<Check[]> {
  const triggers: z.infer<typeof GITLAB_TRIGGER>[] = []
  for (const id of parents) triggers.push(...(await all(GITLAB_PIPELINE.triggers(id))))

  const checks: Check[] = []
  for (const trigger of latestJobs(triggers)) {
    const { downstream_pipeline: pipeline, ref } = trigger
    checks.push(gitlabCheckOf({ ...trigger, status: pipeline?.status ?? trigger.status }))

    // A pipeline of another project has another commit, and the token may be unable to read its jobs.
    const isChild = pipeline && (pipeline.sha ?? commit) === commit
    if (!isChild || trigger.allow_failure) continue

    const jobs = await all(GITLAB_PIPELINE.jobs(pipeline.id))
    checks.push(...jobs.map((job) => gitlabCheckOf({ ...job, ref })))
    if (level < CHILD_LEVELS_MAX) checks.push(...(await readDownstreamChecks(all, commit, [pipeline.id], level + 1)))
  }
  return checks
}

function latestJobs<Job extends GitlabJob>(jobs: readonly Job[]): Job[] {
  return latestOf(jobs, ({ name, ref }) => [name, ref])
}

function gitlabCheckOf({ name, ref, status, allow_failure: mayFail }: GitlabJob): Check {
  return { name, branch: ref ?? undefined, state: mayFail && status !== 'success' ? 'ignored' : stateOf(status) }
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
