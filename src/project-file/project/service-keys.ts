import { z } from 'zod'
import type { ApiProjectRequest } from '../../api/types.ts'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { USE_NAME, USE_NAME_RULE, USE_TARGET, USE_TARGET_RULE } from '../../base/services/uses.ts'
import { VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import { parseDuration } from '../../config/duration.ts'
import { KEPT_PATH, LOCAL_VOLUME_NAME, COUNT } from '../../deploy/contract/deployment-schemas.ts'
import { GENERATED_LENGTH, PROJECT_SERVICES_MAX } from '../../deploy/contract/project-schemas.ts'
import { type Manifest, MANIFEST_FIELDS } from '../../service/index.ts'
import { COPIES_KEY, DATABASE_KEY, SETTINGS_KEY } from './database-keys.ts'
import { PROJECT_BACKUP, SERVICE_BACKUP_KEYS } from './project-backups.ts'
import { BUILD_KEY } from './build-key.ts'
import { CHECK_PATH, CHECK_PATHS } from '../../deploy/contract/page-schemas.ts'
import { UNDO_MODE } from '../../deploy/contract/trial.ts'
import { BUCKET_KEY, QUOTA_KEY, S3_KEY } from './bucket-keys.ts'
import { RATE_LIMIT } from '../../gateway/contract/host-schemas.ts'
import { DENY_KEY } from './client-keys.ts'

const NAME = z.string().refine(isServiceName, 'must be 1 to 63 letters, digits, "_" or "-", starting with a letter')
const TEXT = z.string().trim().min(1)
const DURATION = z.string().refine((text) => parseDuration(text) !== undefined, 'must be a duration such as 30s or 5m')
/** YAML users write a single item without brackets. */
const listOf = (item: z.ZodString) => z.union([item, z.array(item).max(64)])
/** Numbers and booleans are taken as they are written. */
const SCALAR = z.union([z.string(), z.number(), z.boolean()])

const DEV_KEY = z.union([
  TEXT.max(4_096),
  z
    .strictObject({
      /** Shell command that `p2p dev` runs instead of the detected one. */
      command: TEXT.max(4_096),
      /** Whether a saved source file restarts the program, or patterns of the files that do, such as `src/**`. */
      watch: z.union([z.boolean(), listOf(TEXT)]),
    })
    .partial(),
])

/** The variables, files and keys of production that an environment gets on purpose. */
export const SHARED_KEY = z.union([TEXT, z.array(TEXT).max(256)])

export const CHECK_KEY = z.union([z.boolean(), CHECK_PATH, CHECK_PATHS])

/** The keys that are flags of `p2p deploy`. `requestOf` checks how they combine. */
const FLAG_KEYS = {
  /** Name in the cluster, instead of `PROJECT-KEY`. If a service of that name belongs to no project, it is adopted with its data. */
  name: NAME,
  /** Image to run, instead of `path`. `container.mounts` then names files relative to `p2p.yaml`. */
  image: TEXT,
  /** Port that the program listens on in the container. */
  port: z.int().min(1).max(65_535),
  /** Pull the image or its base images at every deploy. */
  pull: z.boolean(),
  /** Platform to build or pull for, such as linux/arm64. */
  platform: TEXT,
  /** [Hostnames](docs/guides/gateways.md), with optional paths, that route to the service. */
  hosts: listOf(TEXT),
  /** Role that visitors of the hosts need. Without this key, a host keeps the login that it has. */
  login: z.enum([...USER_ROLES, 'none']),
  /** Total number of instances, or `every` for one on each eligible node. */
  count: COUNT,
  /** Run one instance on every eligible node. */
  every: z.boolean(),
  /** Labels that a node must have. */
  label: z.record(z.string(), SCALAR),
  /** Spread instances across the values of this label. */
  'spread-by': TEXT,
  /** Maximum instances per node. */
  'per-node': z.int().min(1).max(DEPLOYED_SERVICE.countMax),
  /** Megabytes to reserve for each instance. */
  memory: z.int().min(0).max(DEPLOYED_SERVICE.memoryMbMax),
  /** CPU cores to reserve for each instance. */
  cpus: z.number().min(0).max(DEPLOYED_SERVICE.cpusMax),
  /**
   * Environment variables. Numbers and booleans are passed as written. [Placeholders](docs/reference/manifest.md#placeholders) are expanded, as
   * are `{url:NAME}` for the URL of a database, a bucket or a service's methods, `{host:NAME}` for the first hostname in a service's `hosts`, and
   * `{git:commit}` for the checkout's commit. A value that starts with a placeholder needs quotes.
   */
  env: z.record(z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE), SCALAR),
  /** Files of environment variables, which `env` overrides. */
  'env-file': listOf(TEXT),
  /**
   * Secrets by variable. `password` is the secret `PROJECT/password`; `other/password` and `/password` are names in the cluster. A secret that
   * the folder's `manifest.json` lists, or that the file uses as `{secret:NAME}`, is `PROJECT/NAME`.
   */
  secrets: z.record(
    z.string().min(1).max(128),
    z.union([
      z.string().regex(/^\/?[A-Za-z0-9][\w./-]*$/, "must be a secret's name, not its value"),
      z.strictObject({
        /** Makes the first deploy create the secret `PROJECT/VARIABLE` from random hexadecimal digits. */
        generate: z.literal(true),
        /** Number of digits to generate. Default: 64. */
        length: GENERATED_LENGTH.optional(),
      }),
    ]),
  ),
  /**
   * [Ports of other services](docs/guides/uses.md), as `SERVICE:PORT`, for `{uses:NAME}`. `SERVICE` is a key of this file, or else a service of
   * the cluster.
   */
  uses: z.record(z.string().regex(USE_NAME, USE_NAME_RULE), z.string().regex(USE_TARGET, USE_TARGET_RULE)),
  /** The service's configuration, or the path of a YAML or JSON file that holds it. */
  config: z.union([TEXT, z.record(z.string(), z.unknown())]),
  /**
   * [Permissions](docs/reference/manifest.md#permissions), such as `net` or `read=/path`. The service both requests and receives them. `hosts`,
   * `port`, `ports`, `uses` and `image` imply `net`.
   */
  grant: listOf(TEXT),
  /** How a [rollout](docs/reference/deployments.md) replaces the instances. */
  strategy: z.enum(['rolling', 'canary', 'all-at-once']),
  /** Nodes to update at a time. Default: from 1 up to a quarter of them. */
  batch: z.int().min(1).max(DEPLOYED_SERVICE.countMax),
  /** How long to observe a canary. Default: `60s`. */
  watch: DURATION,
  /** How long a new instance must stay healthy. Default: `5s`. */
  'healthy-for': DURATION,
  /** The rollout fails if new instances are not healthy within this time. Default: `30s`, or the `startTimeoutMs` of a new container or built program if that is longer. */
  deadline: DURATION,
  /**
   * [Pages that must work](docs/reference/deployments.md#page-checks) before a new version gets visitors, or `false` for none. Default: each
   * host's root.
   */
  check: CHECK_KEY,
  /** Services that must be running first, or healthy with `SERVICE=healthy`. They are named as in `uses`. */
  after: listOf(TEXT),
  /** Shell command to run once before new instances start. `false` skips the folder's own. */
  release: z.union([TEXT.max(4_096), z.literal(false)]),
  /** The release command is killed after this time. Default: `10m`. */
  'release-timeout': DURATION,
  /** Run as a one-off job. */
  once: z.boolean(),
  /** Run as a [job](docs/guides/jobs.md) on this cron schedule. */
  cron: TEXT,
  /** Time zone for `cron`, such as `Europe/Berlin`. Default: UTC. */
  'time-zone': TEXT,
  /** Retries after a failed run. Default: 3. */
  retries: z.int().min(0).max(DEPLOYED_SERVICE.retriesMax),
}

const OWN_KEYS = {
  /** Keeps each client of the hosts on one instance ([sticky sessions](docs/reference/gateways.md#sticky-sessions)). */
  sticky: z.boolean(),
  /** The [requests that each client may send](docs/reference/gateways.md#rate-limits-and-denied-addresses) to each of the hosts, such as `20/s`, `300/m` or `5000/h`. */
  'rate-limit': RATE_LIMIT,
  /** Client addresses or CIDR ranges that the hosts refuse. */
  deny: DENY_KEY,
  /** Paths of `hosts` that are removed from requests. With `/api`, the service gets `shop.example/api/items` as `/items`. */
  'strip-prefix': listOf(z.string().regex(/^(\/[^\s/]+)+$/, 'must be the path of a host, such as /api')),
  /** [Backup settings](docs/reference/project-file.md#backups) that override the project's, or `false` for no backups. */
  backup: SERVICE_BACKUP_KEYS,
  /**
   * A [database](docs/guides/databases.md) to run instead of `path`: `postgres`, `mysql`, `mariadb`, `redis` or `valkey` with its version, such
   * as `postgres:17`.
   */
  database: DATABASE_KEY,
  /** A [bucket](docs/guides/buckets.md) for uploads, instead of `path`. Anyone can read the objects of a `public` one at its `hosts`. */
  bucket: BUCKET_KEY,
  /** The most that a bucket's objects may take, such as `20GB`. Default: no limit. */
  quota: QUOTA_KEY,
  /**
   * A bucket of this file, for which the service gets the [variables of S3 clients](docs/reference/buckets.md#variables). With `NAME.local`,
   * requests stay within the cluster even if the bucket has a host.
   */
  s3: S3_KEY,
  /** How many machines keep a [database](docs/reference/database-copies.md) or a bucket. The default, `auto`, means 3 in production if the cluster can hold them, and otherwise 1. With `1`, it is down while its machine is. With `3`, a deploy is refused if it cannot get them. */
  copies: COPIES_KEY,
  /** Settings of a database's server. */
  settings: SETTINGS_KEY,
  /** Folder to deploy, relative to the file. Its app is [detected](docs/guides/web-apps.md), and its `manifest.json` applies. */
  path: TEXT,
  /**
   * Has a node [install and build](docs/reference/builds.md) the folder: `true`, a build command, or
   * [settings](docs/reference/project-file.md#builds).
   */
  build: BUILD_KEY,
  /**
   * Shell command that replaces the detected one. In a container it replaces CMD, and the entry point stays. The service then gets a port only
   * if it has `hosts`, `port`, `ports` or `web`, and never inherits the folder's release command. It may also have `exec.files`, `exec.env` and
   * `exec.cwd`.
   */
  command: TEXT.max(4_096),
  /**
   * The command of a [development server](docs/guides/development.md#programs) that reloads by itself, for `p2p dev`. Deploys ignore this key.
   */
  dev: DEV_KEY,
  /**
   * Volumes of the project. A program finds `NAME` at `{volume:NAME}`, and `NAME:subfolder` or `NAME:~`
   * [mounts it](docs/reference/project-file.md#a-programs-folders) too. A container takes `NAME:/path` or `NAME:/path:ro`. `NAME=OLD` in place
   * of `NAME` keeps the files of a renamed volume.
   */
  volumes: listOf(
    z
      .string()
      .regex(
        /^[A-Za-z_][\w.-]{0,62}(=[^:=]+)?(:[^:]+(:r[ow])?)?$/,
        'must be NAME, NAME:subfolder or NAME:~ for a program, or NAME:/path[:ro] for a container',
      ),
  ),
  /**
   * [Database files beside the code](docs/guides/volumes.md#data-outside-volumes), each with the volume that holds it, such as `db.sqlite3: data`. An
   * entry stays in effect until it is set to `false`.
   */
  keep: z.record(KEPT_PATH, z.union([LOCAL_VOLUME_NAME, z.literal(false)])),
  /** New data that may [take the place of earlier data](docs/guides/volumes.md#renames), as the refusal names it. */
  'start-empty': listOf(TEXT),
}

const {
  name: _name,
  renamedFrom: _renamedFrom,
  instances: _instances,
  detectedScratch: _detected,
  pythonService: _python,
  typeScriptService: _typeScript,
  managedDatabase: _managed,
  managedBucket: _bucket,
  ...fields
} = MANIFEST_FIELDS
const { env: _env, secrets: _secrets, uses: _uses, config: _config, release: _release, ...MANIFEST_ONLY } = fields

/** The keys that only `manifest.json` has. They replace those of the folder's own manifest. */
export const MANIFEST_KEYS = {
  ...MANIFEST_ONLY,
  // The key `command` may provide the command.
  exec: MANIFEST_ONLY.exec.unwrap().omit({ volumes: true }).partial({ command: true }).optional(),
  /**
   * Files to [include in the bundle](docs/internals/bundle.md#what-is-packed), such as `[".", ".env", "!docs"]`, where `!` excludes one.
   * Default: `["."]`.
   */
  files: z.array(z.string()),
}

/** `npm run docs` copies the doc comments of the keys to docs/reference/project-file.md and the JSON Schema. */
export const SERVICE = z.strictObject({ ...OWN_KEYS, ...FLAG_KEYS, ...MANIFEST_KEYS }).partial()
export type ServiceKeys = z.input<typeof SERVICE>

/** A service's keys without `{ generate: true }` and `{url:…}`. */
export interface ResolvedKeys
  extends Omit<ServiceKeys, 'secrets'>,
    Pick<Manifest, 'managedDatabase' | 'managedBucket'> {
  secrets?: Record<string, string> | undefined
  /** The secrets that the coordinator creates, as the file would name them. */
  generated: NonNullable<ApiProjectRequest['services'][number]['generated_secrets']>
  /** The keys as the file has them. */
  written: ServiceKeys
}

const SERVICES = z
  .record(z.string().regex(/^[A-Za-z0-9][\w-]*$/, 'must consist of letters, digits, "_" or "-"'), SERVICE)
  .refine((services) => Object.keys(services).length > 0, 'must list at least one service')
  .refine(
    (services) => Object.keys(services).length <= PROJECT_SERVICES_MAX,
    `must list at most ${PROJECT_SERVICES_MAX} services`,
  )

/** A `p2p.yaml`, after its environment has been applied and the keys that start with `x-` have been dropped. */
export const PROJECT_FILE = z.strictObject({
  /** Name of the project. Required. */
  name: NAME,
  /** Up to 128 services. Each runs as `PROJECT-KEY`. Required. */
  services: SERVICES,
  /**
   * Variables for every service except databases and buckets. A service's own `env` or `secrets` overrides them. An environment's `env` overrides the `env`
   * of both.
   */
  env: FLAG_KEYS.env.optional(),
  /** [Backup settings](docs/reference/project-file.md#backups) for every service, except `dump` and `load`. */
  backup: PROJECT_BACKUP.optional(),
  /** The key of the PostgreSQL service that [stores the project's tasks](docs/reference/task-storage.md). Only needed to choose among several. */
  tasks: TEXT.optional(),
  /** With `auto`, the cluster undoes a change that [fails its trial](docs/reference/trials.md). With `manual`, the default, it only reports it. */
  undo: UNDO_MODE.optional(),
  /** A shell command that [`p2p try`](docs/guides/rehearsals.md) runs on your computer, with the site's address in `SITE_URL`. */
  test: TEXT.optional(),
  /** Whether each deploy and push must first [pass a rehearsal](docs/guides/rehearsals.md#before-every-deploy). */
  rehearse: z.boolean().optional(),
})
export type ProjectFile = z.input<typeof PROJECT_FILE>
