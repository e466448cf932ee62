import { z } from 'zod'
import { DATABASE_LOGINS } from '../../base/services/databases.ts'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { BACKUP_SETTINGS, CHOSEN_BACKUPS } from '../../backups/contract/service-backups.ts'
import { COMPARISON } from './comparison.ts'
import { OPERATION, OPERATION_STATE, STEP_STATE } from './operation-schemas.ts'
import {
  CHANGE_INTENT,
  DEPLOY_PLAN,
  DEPLOY_REQUEST,
  DIGEST,
  PROJECT_NAME,
  ROLLOUT,
  SERVICE_NAME,
  SOURCE,
} from './deployment-schemas.ts'
import { BUILD } from '../../builds/contract/build.ts'
import { PREVIEW_NAME } from '../../pushes/contract/preview-schemas.ts'
import { FAILED_TRIAL, UNDO_MODE } from './trial.ts'
import { ADDRESS_RANGES, RATE_LIMIT } from '../../gateway/contract/host-schemas.ts'

export const PROJECT_SERVICES_MAX = 128
export const REHEARSED_CHARACTERS_MAX = 262_144

export const GENERATED_LENGTH = z.int().min(32).max(256)

export const WANTED_HOST = z.strictObject({
  host: z.string().min(1).max(1_024),
  login: describe(
    z.enum(USER_ROLES).nullable().optional(),
    'Minimum role; null for no sign-in. If omitted, it is kept',
  ),
})

const PROJECT_HOST = WANTED_HOST.extend({
  sticky: describe(
    z.boolean().optional(),
    'Keeps each client on one instance. If omitted, it is kept, unless a deploy of the project turned it on',
  ),
  strip_prefix: describe(
    z.boolean().optional(),
    "Removes the host's path from requests. If omitted, it is like `sticky`",
  ),
  rate_limit: describe(RATE_LIMIT.optional(), 'Requests that each client may send, unless a user has set a limit'),
  deny: describe(ADDRESS_RANGES.optional(), 'Client addresses to refuse, besides those that a user has denied'),
})

const WANTED_SERVICE = z.strictObject({
  service: SERVICE_NAME,
  request: DEPLOY_REQUEST.omit({
    project: true,
    force: true,
    empty_volumes: true,
    reason: true,
    source: true,
    is_intended: true,
    skips_check: true,
  }),
  key: describe(
    z.string().min(1).max(63).optional(),
    'The name by which its siblings call it, unless it is named PROJECT-KEY',
  ),
  calls: describe(
    z.array(z.string().max(127)).max(512).optional(),
    'The siblings that its source calls, as `service/method`, or as `service` where the method is unknown. Rollouts are ordered by it',
  ),
  build: describe(BUILD.optional(), 'Set if the bundle is source, which a node builds before anything changes'),
  secret_values: describe(
    z
      .array(z.strictObject({ name: z.string().min(1).max(128), value: z.string().min(1) }))
      .max(64)
      .optional(),
    'Secrets to store with the deploy. Each name starts with the name of the service and "/"',
  ),
  generated_secrets: describe(
    z
      .array(
        z.union([
          z.strictObject({ name: z.string().max(128), length: GENERATED_LENGTH }),
          z.strictObject({ name: z.string().max(128), value: z.enum(DATABASE_LOGINS) }),
        ]),
      )
      .max(64)
      .optional(),
    'Secrets to create unless they exist: random hexadecimal digits, or the first login of a database. Each name starts with the name of the project and "/"',
  ),
  hosts: z.array(PROJECT_HOST).max(64).optional(),
  backup: describe(
    z
      .union([CHOSEN_BACKUPS, z.literal(false)])
      .nullable()
      .optional(),
    'The backup settings that differ from the default. Null returns a schedule that an earlier request set to the default, and false declines all backups. Only an admin may set or end a schedule; anyone else gets a warning',
  ),
  definition: describe(
    z.string().max(65_536).optional(),
    'How the bundle was made. It is only recorded, for `p2p export`',
  ),
  start_empty: describe(
    z.array(z.string().max(255)).max(64).optional(),
    'Like `empty_volumes`, but only for the data with these names, which a refusal gives',
  ),
  adopts: describe(z.boolean().optional(), 'Take over a service of this name that belongs to no project'),
})

const REHEARSED = z.strictObject({
  request: describe(z.string().max(REHEARSED_CHARACTERS_MAX), 'It is only recorded'),
  bundles: describe(z.array(DIGEST).max(PROJECT_SERVICES_MAX), "They are kept for as long as the revision's own"),
})

export const REHEARSAL_START = z.object({
  revision: describe(z.int().optional(), 'The running revision, if there is one'),
  request: describe(z.string().optional(), 'Absent if that was not rehearsed, or its bundles are gone'),
})

/** Body of a request to deploy a project, or to preview that. */
export const PROJECT_REQUEST = z.strictObject({
  services: z.array(WANTED_SERVICE).min(1).max(PROJECT_SERVICES_MAX),
  is_complete: describe(
    z.boolean().optional(),
    'Omitted fields take their defaults instead of keeping their values, and hosts that an earlier request listed are removed if omitted',
  ),
  prune: describe(z.boolean().optional(), 'Remove the services that are not listed, and their hosts. Data is kept'),
  file: describe(z.string().max(255).optional(), 'Name of the file that describes the project'),
  source: SOURCE.optional(),
  lacks_commits: describe(
    z.array(z.string().max(64)).max(PROJECT_SERVICES_MAX).optional(),
    'The running commits that are not in the history of the new one. The plan says that they are taken back',
  ),
  undo: describe(UNDO_MODE.optional(), 'With `auto`, the cluster undoes a change that fails its trial'),
  environment: describe(
    z.strictObject({ name: z.string().min(1).max(63), of: PROJECT_NAME.optional() }).optional(),
    'Set for an environment, such as `staging` of `shop`. Events stay within environments of one name',
  ),
  tasks: describe(SERVICE_NAME.optional(), "The PostgreSQL service that holds the project's tasks"),
  rehearses: describe(z.literal(true).optional(), 'Set if the file has `rehearse: true`. The client rehearses it'),
  rehearsed: describe(
    REHEARSED.optional(),
    'What its rehearsal has run. The rehearsal of the next change starts from that',
  ),
  force: DEPLOY_REQUEST.shape.force,
  empty_volumes: DEPLOY_REQUEST.shape.empty_volumes,
  ...CHANGE_INTENT.shape,
  reason: DEPLOY_REQUEST.shape.reason,
  preview: describe(
    z
      .strictObject({
        project: PROJECT_NAME,
        name: PREVIEW_NAME,
        is_rehearsal: describe(z.literal(true).optional(), 'Set by `p2p try`. No public gateway gets its hosts'),
        rehearsal_id: describe(
          z.string().max(64).optional(),
          'While a rehearsal exists, a request with another ID is refused',
        ),
      })
      .optional(),
    'Deploy a preview of this project, with the limits of previews. The path must name `PROJECT-preview-NAME`',
  ),
})

export const PROJECT_PLAN = z
  .object({
    project: z.string(),
    services: describe(z.array(DEPLOY_PLAN), 'Each service comes after those that it depends on'),
    comparison: COMPARISON.optional(),
    unlisted: describe(z.array(z.string()), 'Services of the project that the request does not list'),
    warnings: z.array(z.string()),
    refusals: describe(DEPLOY_PLAN.shape.refusals, 'Reasons that concern the project as a whole'),
    backups: describe(
      z
        .array(
          z.object({
            name: z.string(),
            settings: BACKUP_SETTINGS.optional(),
            is_from_default: describe(
              z.literal(true).optional(),
              'Set if the change only adds what the default gives, which needs no admin',
            ),
          }),
        )
        .optional(),
      'The backup schedules that change, by data directory. Without `settings`, the schedule ends',
    ),
    is_skipped: describe(z.boolean().optional(), 'Never set. The API of 3.20 lists it'),
    restored: describe(
      z.array(z.string()).optional(),
      'Only for a rollback: a sentence for each replaced secret value, withdrawn secret and withdrawn access that would come back',
    ),
    needs_consent: describe(
      z.boolean().optional(),
      'Only for a rollback or an undo: it may harm data or restore access, as `warnings` and `restored` say',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'ProjectPlan' })

const PROJECT_DEPLOY = z.object({
  number: describe(z.int(), 'The number of its revision'),
  state: OPERATION_STATE,
  cancelled_by: OPERATION.shape.cancelled_by,
  reason: describe(z.string().optional(), 'Why the hosts could not be updated, or a service could not be removed'),
  by: z.string(),
  at_ms: z.number(),
  steps: describe(
    z.array(
      z.object({
        service: z.string(),
        state: STEP_STATE,
        from: describe(z.int().optional(), 'The generation that ran before'),
        generation: z.int().optional(),
        reason: z.string().optional(),
        rollout: ROLLOUT.optional(),
      }),
    ),
    'One for each service that changes',
  ),
  pruned: describe(z.array(z.string()).optional(), 'The services that it removes once every step has succeeded'),
})

export const REVISION = z
  .object({
    number: describe(z.int(), 'Starts at 1 for each project'),
    kind: describe(
      z.enum(['deploy', 'file', 'rollback', 'variables', 'secrets', 'service', 'release', 'update']).optional(),
      '`file`: the stored file changed, but not the code. `service`: one service was changed by hand. `release`: missing release commands ran. `update`: images or runtimes were replaced with newer builds',
    ),
    undoes: describe(z.int().optional(), 'The revision whose change it reverses'),
    has_migrated: describe(z.boolean().optional(), 'Whether it ran a release command that was new to the data'),
    state: describe(OPERATION_STATE, 'The result of its deploy'),
    cancelled_by: OPERATION.shape.cancelled_by,
    failures: describe(
      z.array(z.object({ service: z.string().optional(), message: z.string() })).optional(),
      'Why its deploy failed, if that was recorded',
    ),
    undo: PROJECT_REQUEST.shape.undo,
    on_trial_until_ms: describe(z.number().optional(), 'Set during the ten minutes after its deploy has succeeded'),
    failed_trial: describe(
      FAILED_TRIAL.optional(),
      'Set if it broke something in that time, or its site failed. `state` stays `succeeded`',
    ),
    is_running: describe(z.boolean(), 'Whether this is the revision that the project runs'),
    based_on: describe(z.int().optional(), 'The revision whose code and file it keeps'),
    rollback_to: describe(z.int().optional(), 'The earlier revision that it repeats'),
    services: z.array(z.string()),
    changed_services: describe(z.array(z.string()), 'The services that its deploy changed or removed'),
    built_services: describe(z.array(z.string()).optional(), 'The services for which its deploy had to build'),
    file: z.string().optional(),
    source: SOURCE.optional(),
    reason: z.string().optional(),
    undo_release: describe(
      z.array(z.string()).optional(),
      'Commands that return its continuously backed up databases to just before its release command',
    ),
    by: z.string(),
    proposed_by: describe(z.string().optional(), 'The agent that proposed it. `by` is then its approver'),
    at_ms: z.number(),
    ended_at_ms: z.number().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'Revision' })

export const REVISIONS = z.object({ revisions: describe(z.array(REVISION), 'Newest first') })

export const PROJECT_ROLLBACK = z.object({
  revision: describe(REVISION, 'The revision to return to'),
  withdrawn_release: describe(REVISION.optional(), 'The first later revision with `undo_release`'),
  plan: PROJECT_PLAN,
  prunes: describe(
    z.boolean(),
    "Whether the plan's unlisted services are removed, which depends on the caller's rights",
  ),
})

export const PROJECT_UNDO = PROJECT_ROLLBACK.pick({ plan: true, prunes: true }).extend({
  revision: describe(REVISION, 'The revision to undo'),
})

export const PROJECT = z
  .object({
    name: z.string(),
    services: describe(z.array(z.string()), 'Each service comes after those that it depends on'),
    volumes: z.array(z.string()),
    hosts: describe(z.array(z.string()), 'Hosts that its deploys have routed'),
    file: z.string().optional(),
    source: describe(SOURCE.optional(), 'Where the running revision came from'),
    revision: describe(
      REVISION.pick({ number: true, rollback_to: true, source: true })
        .extend({ differing_services: describe(z.array(z.string()), 'Services that run something else') })
        .optional(),
      'The revision that runs',
    ),
    missing_releases: describe(
      z.array(z.string()).optional(),
      'The services whose data was replaced with some on which their release command has not run',
    ),
    undo: PROJECT_REQUEST.shape.undo,
    tasks: PROJECT_REQUEST.shape.tasks,
    failed_trials: describe(z.array(z.int()).optional(), 'The revisions in its history that have failed their trial'),
    operation: describe(OPERATION.optional(), 'The operation in progress, or the one that this request has started'),
    deploy: describe(PROJECT_DEPLOY.optional(), 'The latest deploy that changed something'),
  })
  .register(SCHEMA_DOCS, { id: 'Project' })

export const PROJECTS = z.object({ projects: z.array(PROJECT) })

export const PROJECT_DEFINITIONS = z.object({
  definitions: z.array(z.object({ service: z.string(), artifact: z.string().optional(), definition: z.string() })),
})

export const HOST_COMPARISON = z.object({ comparison: COMPARISON })
