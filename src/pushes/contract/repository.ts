/* Git repositories whose pushes the cluster deploys. See docs/adr/0049-repositories.md. */
import { z } from 'zod'
import type { RehearsalStart } from '../../deploy/contract/project.ts'
import type { NodeAbilities } from '../../base/cluster/node-abilities.ts'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { DatabaseVersions } from '../../base/services/databases.ts'
import { COMPARISON } from '../../deploy/contract/comparison.ts'
import { APPROVERS, PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import type { Setup } from './setup.ts'
import { type FileEdit, type NewFile, type ProjectFiles, STORED_FILE_STATE, type StoredFile } from './stored-file.ts'

export const BRANCH_CHARACTERS_MAX = 255
export const FORGES = ['github', 'gitlab', 'gitea', 'bitbucket'] as const

const CHECK_PATTERNS_MAX = 20

const BRANCH = z.string().min(1).max(BRANCH_CHARACTERS_MAX)

const SETTINGS = z.strictObject({
  url: describe(
    z.string().max(500),
    'An SSH or HTTPS URL without a password. An HTTPS URL may have the user name of `token`',
  ),
  project: describe(PROJECT_NAME, 'The `name` in p2p.yaml'),
  branch: BRANCH.regex(/^[^\p{Cc} ~^:?*[\\]+$/u, 'is not the name of a branch'),
  environment: describe(PROJECT_NAME.optional(), 'The environment of p2p.yaml to deploy'),
  path: describe(
    z
      .string()
      .max(255)
      .regex(/^(?!\/)(?!(.*\/)?\.\.(\/|$))\P{Cc}+$/u, 'must be a relative path inside the repository')
      .optional(),
    'The folder or file of the project, if it is not at the root',
  ),
  previews: describe(
    BRANCH.regex(/^[^\p{Cc} ~^:?[\\]+$/u, 'must be the name of a branch, in which * matches any text').optional(),
    'Branches that match this pattern get a preview. `*` matches any text',
  ),
  checks: describe(
    z
      .array(z.string().regex(/^\P{Cc}{1,255}$/u, 'must be the name of a check, in which * matches any text'))
      .min(1)
      .max(CHECK_PATTERNS_MAX)
      .optional(),
    "A push waits until the commit's checks with these names have passed. `*` matches any text",
  ),
  without_sandbox: describe(
    z.boolean().optional(),
    'Deploy pushes although a node has no sandbox. Only an admin can set it',
  ),
})

export const REPOSITORY_REQUEST = SETTINGS.extend({
  project: describe(PROJECT_NAME.optional(), "The `name` in p2p.yaml. Defaults to the repository's name"),
  branch: describe(SETTINGS.shape.branch.optional(), "Defaults to the repository's default branch"),
  name: describe(PROJECT_NAME.optional(), "The environment's project, if p2p.yaml gives it a name of its own"),
  previews: describe(SETTINGS.shape.previews.nullable(), 'A pattern of branches. `null` removes their previews'),
  checks: describe(SETTINGS.shape.checks.nullable(), 'The checks to wait for: `["*"]` for all, `null` for none'),
  token: describe(
    z
      .string()
      .regex(/^[!-~]{8,1024}$/, 'must be 8 to 1024 characters without spaces')
      .optional(),
    'An access token of the forge, for HTTPS, commit statuses and checks',
  ),
  switch_branch: describe(z.boolean().optional(), 'Confirms that a connected repository follows another branch now'),
  forge_url: describe(z.string().max(500).optional(), "The forge's web address, if `url` does not show it"),
  host_key: describe(z.string().max(100).optional(), "The expected fingerprint of the SSH server's key"),
})

export const PUSH = z
  .object({
    branch: z.string(),
    commit: describe(z.string(), "The branch's head, or the running commit that a change of the stored file keeps"),
    subject: describe(z.string().optional(), 'Known once the commit has been checked out'),
    project: describe(z.string(), "The project that the branch deploys: the repository's, or a preview's"),
    state: z.enum(['waiting', 'running', 'succeeded', 'failed']),
    message: describe(z.string().optional(), 'Why it failed, waits or was skipped'),
    checks: describe(
      z.enum(['pending', 'failed', 'timeout', 'passed', 'bypassed']).optional(),
      "Set if it had to wait for the commit's checks. With `failed` or `timeout`, its state is `failed` until they pass",
    ),
    has_failed_trial: describe(z.boolean().optional(), 'Set with `succeeded` if its revision has failed its trial'),
    is_skipped: describe(z.boolean().optional(), 'Set with `succeeded` if it was not deployed'),
    is_draft: describe(
      z.boolean().optional(),
      "Set if it plans the stored file's draft, which an approval then accepts",
    ),
    omits_head: describe(
      z.boolean().optional(),
      "Set if it changes the stored file without deploying the branch's head",
    ),
    has_own_file: describe(z.boolean().optional(), "Set if the commit's project file replaces a stored one"),
    warnings: describe(z.array(z.string()).optional(), "The deploy's warnings, and the services that left the file"),
    approval: describe(
      z.object({ approver: z.enum(APPROVERS), reasons: z.array(z.string()) }).optional(),
      'What needs approval. With `failed`, nothing was deployed. With `succeeded`, everything else was. `member` is any operator of the project, and `operator` one of the whole cluster',
    ),
    comparison: describe(COMPARISON.optional(), 'Set with `approval`: what the approval changes'),
    approved_by: z.string().optional(),
    missing_secrets: describe(z.array(z.string()).optional(), 'The secrets to set before a retry'),
    revision: describe(z.int().optional(), 'The revision of the project that it created'),
    at_ms: describe(z.number(), 'When the state last changed'),
  })
  .register(SCHEMA_DOCS, { id: 'Push', description: 'The deploy of the latest commit of a branch' })

export const REPOSITORY = z
  .object({
    name: describe(z.string(), 'The project that it deploys: `project`, or `project-environment`'),
    ...SETTINGS.shape,
    url: describe(z.string(), 'Empty for a project that has only a stored file'),
    branch: z.string(),
    stored_file: describe(STORED_FILE_STATE.optional(), 'Set if the cluster stores the project file'),
    state: describe(
      z.enum(['unknown', 'connected', 'unreachable']),
      '`unknown` until this leader has asked the repository',
    ),
    error: describe(z.string().optional(), 'Why the branch cannot be read, and the fix'),
    head: describe(z.string().optional(), 'The commit of `branch` at the last check'),
    checked_at_ms: z.number().optional(),
    last_push: describe(PUSH.optional(), 'Of `branch`'),
    replaced_by: describe(z.string().optional(), 'Says what has replaced the last push, such as a rollback'),
    preview_pushes: z.array(PUSH),
    deploy_key: describe(z.string().optional(), 'For SSH: the public key to add to the repository'),
    host_keys: describe(z.array(z.string()), 'For SSH: the type and fingerprint of each pinned key of the server'),
    forge: describe(z.enum(FORGES).optional(), 'Set if commit statuses are sent'),
    status_error: describe(z.string().optional(), 'Why the forge did not accept the last commit status'),
    webhook_url: z.string(),
    by: z.string(),
  })
  .register(SCHEMA_DOCS, { id: 'Repository' })

export const REPOSITORIES = z.object({
  repositories: z.array(REPOSITORY),
  database_versions: describe(
    z.record(z.string(), z.string()).optional(),
    'The version that a proposed file gives to each kind of database',
  ),
})

export const CONNECTED_REPOSITORY = z.object({
  repository: REPOSITORY,
  webhook_secret: z.string(),
  notes: describe(z.array(z.string()), 'What a push may do, and warnings. Show them to the user'),
})

const BRANCH_CHOICE = z.strictObject({
  branch: describe(BRANCH.optional(), "A branch that has a preview. Defaults to the repository's `branch`"),
})

export const DEPLOY_HEAD = BRANCH_CHOICE.extend({
  skip_checks: describe(z.boolean().optional(), "Deploy without waiting for the commit's checks"),
})

export const APPROVE_PUSH = BRANCH_CHOICE.extend({
  commit: describe(
    z.string().regex(/^[\da-f]{7,64}$/, 'must be at least 7 hexadecimal digits of a commit'),
    'The commit whose plan the user has seen',
  ),
  at_ms: describe(z.number().optional(), 'From the push. Refuses the approval if the commit was planned again since'),
})

export const PUSH_LOG_QUERY = BRANCH_CHOICE.extend({
  poll: describe(z.enum(['true', 'false']).optional(), 'Check the repository for a new commit first'),
})

export const PUSH_LOG = z.object({
  push: PUSH,
  log: z.object({ lines: z.array(z.string()), total: describe(z.int(), 'Includes the lines that were dropped') }),
})

export type RepositorySettings = Internal<typeof SETTINGS>
export type RepositoryRequest = Internal<typeof REPOSITORY_REQUEST>
export type RepositoryStatus = Internal<typeof REPOSITORY>
export type ConnectedRepository = Internal<typeof CONNECTED_REPOSITORY>
export type PushStatus = Internal<typeof PUSH>
export type ApprovePush = Internal<typeof APPROVE_PUSH>
export type Approver = (typeof APPROVERS)[number]
export type PushLog = Internal<typeof PUSH_LOG>

/** The secrets that replace the `.env` of a pushed Compose file. */
export interface PushVariables {
  /** The names of the project's variables. */
  names?: readonly string[]
  /** The names that services get from the project. In the `.env`, they would keep their values until the next push. */
  inherited?: readonly string[]
  /** The names whose secrets are left out, because their variables were removed. */
  removed?: readonly string[]
  /** The names whose values are not secret. */
  plain?: readonly string[]
  /** What their names have before the slash. */
  prefix: string
  values: Readonly<Record<string, string>>
}

/** What a job tells the client that packs its checkout. */
export interface PushClientInput extends Pick<RepositorySettings, 'path' | 'environment'> {
  token: string
  variables: PushVariables
  /** The project that the file must describe. For a preview, that is the original. */
  project: string
  preview?: string
  /** For a commit that has no project file. Without them, the client proposes one. */
  files?: ProjectFiles | undefined
  /** Set if the project has been deployed from a Compose file, so that nothing is proposed in its place. */
  usesCompose?: boolean | undefined
  /** Set if those files are an edited proposal, which the client then reviews. */
  setup?: Setup | undefined
  /** The default domain, for a proposal. */
  domain?: string | undefined
  databaseVersions?: DatabaseVersions
  nodes?: NodeAbilities | undefined
  /** Set if the client should rehearse the commit, instead of packing it for production. */
  rehearsal?: { start: RehearsalStart; isIntended: boolean }
}

export interface Webhook {
  headers: Readonly<Record<string, string | string[] | undefined>>
  body: AsyncIterable<Uint8Array>
}

/** The connected repositories; leader only. Methods throw P2P_DEPLOY_UNKNOWN_REPOSITORY for an unknown name or branch. */
export interface Repositories {
  list(): RepositoryStatus[]
  /**
   * Connects a repository, or changes its settings.
   * @param isOwner keeps it outside the cluster
   * @throws {DeployError} P2P_DEPLOY_INVALID, P2P_DEPLOY_REFUSED
   */
  add(request: RepositoryRequest, by: string, isOwner?: boolean): Promise<ConnectedRepository>
  /**
   * Creates a project that has a stored file and no repository. It waits for approval as a push does.
   * @param prepare runs once the name is known to be free, and before the file is planned
   * @throws {DeployError} P2P_DEPLOY_REFUSED
   */
  createFromFile(name: string, file: NewFile, by: string, prepare?: () => Promise<void>): Promise<RepositoryStatus>
  /** This method and the next two throw P2P_DEPLOY_REFUSED if no file is stored, or the version is outdated. */
  file(name: string): StoredFile
  /** Stores a draft, and queues a push that plans it. */
  editFile(name: string, edit: FileEdit, by: string): Promise<RepositoryStatus>
  discardDraft(name: string, version: number): Promise<RepositoryStatus>
  /** The project and its previews keep running. */
  remove(name: string): Promise<void>
  /** Deploys the head of a branch, even if it was deployed before. @throws {DeployError} P2P_DEPLOY_REFUSED */
  deploy(name: string, branch: string | undefined, skipsChecks?: boolean): Promise<RepositoryStatus>
  /** Deploys a push with what it needs approval for. @throws {P2PError} P2P_DEPLOY_REFUSED, P2P_RPC_ACCESS_DENIED */
  approve(name: string, choice: ApprovePush, user: { by: string; rank: Approver }): Promise<RepositoryStatus>
  /** @param pollsFirst checks the repository for a new commit first */
  log(name: string, branch: string | undefined, pollsFirst: boolean): Promise<PushLog>
  /** Checks the repository now. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, also for an unknown name; P2P_TRANSPORT_TOO_LARGE */
  notify(name: string, webhook: Webhook): Promise<void>
}
