import { BUCKET_ACCESS, BUCKET_COPIES, BUCKET_QUOTA_MB_MAX } from '../../base/services/buckets.ts'
import { DATABASE_COPIES, DATABASE_KINDS, DATABASE_NAME, DATABASE_VERSION } from '../../base/services/databases.ts'
import {
  SERVED_FOLDER,
  SERVED_PATH,
  SERVED_PATH_LENGTH_MAX,
  SERVED_PATHS_MAX,
} from '../../base/services/served-paths.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { PRIVILEGE, PRIVILEGE_RULE, PRIVILEGES_MAX } from '../../base/services/privileges.ts'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { isServiceName, SERVICE_KINDS } from '../../base/services/service-name.ts'
import { resolve } from 'node:path'
import { z } from 'zod'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { parseJsonText } from '../../base/json/json-text.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { DAY_MS } from '../../base/time.ts'
import { USE_NAME, USE_NAME_RULE, USE_TARGET, USE_TARGET_RULE } from '../../base/services/uses.ts'
import { VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import { firstNames } from '../../base/text/first-names.ts'
import type { Permissions } from '../contract/permissions.ts'
import { checkCombinations } from './check-combinations.ts'
import type { ReportIssue } from './check-container.ts'
import { CONTAINER, type ContainerProgram } from './container.ts'
import { ARGUMENTS, INNER_PATH, PATH, TEXT, VARIABLES, WORD } from './manifest-values.ts'
import { FOLDER_PATH_RULE, HOME_PATH, subfolderOf } from './program-folders.ts'
import { isDescriptiveKey, nestedReplacements, replacementFor } from './unknown-keys.ts'
import { isWebAppManifest } from './web-app-manifest.ts'

/** Maximum size of a `manifest.json`. */
const MANIFEST_BYTES_MAX = 64 * 1_024
const INSTANCES_MAX = 64
/** Maximum number of processes of an instance, unless its manifest sets `limits.processes`. */
export const PROCESSES_MAX = 512
/** Signals that programs use for graceful shutdown. SIGWINCH is included because Apache uses it. */
const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'] as const

const SERVICE_NAME = z
  .string()
  .refine(isServiceName, 'must be 1 to 63 letters, digits, "_" or "-", starting with a letter')
const MILLISECONDS = z.int().min(1).max(DAY_MS)

/** Timing and thresholds shared by all health checks. */
const CHECK_TIMING = {
  /** Delay between the end of one check and the start of the next. */
  intervalMs: MILLISECONDS.default(5_000),
  /** A check that takes longer than this fails. */
  timeoutMs: MILLISECONDS.default(2_000),
  /** Number of consecutive failures after which the instance is `failing` and other instances are preferred. */
  failures: z.int().min(1).max(1_000).default(3),
  /** Number of consecutive successes after which the instance is `healthy` again. */
  successes: z.int().min(1).max(1_000).default(1),
  /** Number of consecutive failures after which the instance is restarted; 0 disables restarts. Default: twice `failures`. */
  restartAfter: z.int().min(0).max(1_000).optional(),
}

const HEALTH = z.discriminatedUnion('kind', [
  /**
   * Pings the service's process over its channel to the node. Always enabled for the kinds `process` and `thread`. A service that blocks its
   * event loop is marked `failing` after 10 s and restarted after 20 s.
   */
  z.strictObject({
    /** The kind of check. Required. */
    kind: z.literal('heartbeat'),
    ...CHECK_TIMING,
    intervalMs: MILLISECONDS.default(2_000),
    timeoutMs: MILLISECONDS.default(3_000),
    failures: z.int().min(1).max(1_000).default(2),
  }),
  /** Calls a method without parameters. Passes if the call succeeds. */
  z.strictObject({
    kind: z.literal('method'),
    /** The method that a `method` check calls. */
    method: WORD,
    ...CHECK_TIMING,
  }),
  /** Sends a `GET` request over loopback. Passes on a status from 200 to 399. */
  z.strictObject({
    kind: z.literal('http'),
    /** The path that an `http` check requests. */
    path: z.string().startsWith('/'),
    /** The entry of `ports` for an `http`, `tcp` or `grpc` check. Required only if there are several. */
    port: WORD.optional(),
    ...CHECK_TIMING,
  }),
  /** Opens a connection to the port. */
  z.strictObject({ kind: z.literal('tcp'), port: WORD.optional(), ...CHECK_TIMING }),
  /** Calls the standard gRPC health service. Passes if it returns SERVING for `service`, which defaults to the whole server. */
  z.strictObject({
    kind: z.literal('grpc'),
    /** The service that a `grpc` check asks about. Default: the whole server. */
    service: z
      .string()
      .regex(/^[\w.-]{0,120}$/, 'must be the name of a gRPC service, such as shop.Orders')
      .default(''),
    port: WORD.optional(),
    ...CHECK_TIMING,
  }),
  /** Runs a program. Passes if it exits with code 0. */
  z.strictObject({
    kind: z.literal('script'),
    /** The command of a `script` check. It runs with the program's environment. */
    command: PATH,
    /** The arguments of `command`. */
    args: z.array(TEXT).max(256).default([]),
    ...CHECK_TIMING,
  }),
  z.strictObject({ kind: z.literal('none') }),
])

const RESTART = z.strictObject({
  /** `on-failure` restarts unless the exit code is 0. `never` does not restart at all. */
  policy: z.enum(['always', 'on-failure', 'never']).default('always'),
  /** Delay before the first restart. It doubles after each exit, with jitter. */
  backoffMs: MILLISECONDS.default(100),
  /** Maximum delay before a restart. */
  backoffMsMax: MILLISECONDS.default(30_000),
  /** The node gives up after this many exits within `windowMs`. Default: unlimited. */
  attempts: z.int().min(1).max(100).optional(),
  /** Time window for `attempts`. */
  windowMs: MILLISECONDS.default(300_000),
  /** Uptime after which the delay and the exit count are reset. */
  healthyMs: MILLISECONDS.default(10_000),
})

const PERMISSIONS = z.strictObject({
  /** Allows network access. Calls between services do not need it. */
  net: z.boolean().default(false),
  /** Allows child processes, worker threads and native add-ons in a TypeScript service on a node without a sandbox. Nothing else needs it. */
  childProcess: z.boolean().default(false),
  /** Allows a [TypeScript or Python service](docs/guides/services.md) to set the subject of a call, which identifies the end user. */
  subject: z.boolean().optional(),
  /**
   * Gives a container [power over the node](docs/guides/compose.md#grant-power-over-the-node), such as `"cap=NET_ADMIN"`. Only an admin can
   * grant it.
   */
  privileges: z
    .array(z.string().regex(PRIVILEGE, `must be ${PRIVILEGE_RULE}`))
    .max(PRIVILEGES_MAX)
    .optional(),
  /** Paths that the service may read. Relative paths start at its folder; `~` and variables are not expanded. */
  read: z.array(PATH).max(64).default([]),
  /** Paths that the service may write, in the same form. */
  write: z.array(PATH).max(64).default([]),
})

const SCRATCH = z.array(PATH.refine((path) => subfolderOf(path) !== undefined, FOLDER_PATH_RULE)).max(32)

const SERVE = z
  .record(
    z.string().max(SERVED_PATH_LENGTH_MAX).regex(SERVED_PATH, 'must be a URL path other than "/", such as /media'),
    z.string().max(512).regex(SERVED_FOLDER, 'must be a volume or a folder in it, such as media or data/uploads'),
  )
  .refine((paths) => Object.keys(paths).length <= SERVED_PATHS_MAX, `must list at most ${SERVED_PATHS_MAX} paths`)

const EXEC = z.strictObject({
  /** A name in `PATH`, a path relative to the service's folder (`./server`), or an absolute path. Required. */
  command: PATH,
  /** The program's arguments. */
  args: ARGUMENTS.default([]),
  /** Working directory, inside the service's folder. */
  cwd: INNER_PATH.optional(),
  /** Environment variables. */
  env: VARIABLES.default({}),
  /**
   * Small files to generate, by name: `{ "app.conf": "key={secret:key}" }`. They are stored in memory, readable only by the program's user, and
   * deleted when it exits. A system service or a node that runs as root keeps them in `/run`. Other nodes use `/dev/shm`, which systemd empties
   * when their user logs out, unless you run `loginctl enable-linger`.
   */
  files: z.record(WORD, TEXT).optional(),
  /** The project's volumes by their path in the program's folder, or `~` for its home. @hidden Set from `volumes` in `p2p.yaml`. */
  volumes: z
    .record(
      PATH.refine((path) => path === HOME_PATH || subfolderOf(path) === path, FOLDER_PATH_RULE),
      WORD,
    )
    .optional(),
})

const DEPENDENCY = z.union([
  SERVICE_NAME.transform((service) => ({
    /** Name of the service. */
    service,
    /** Waits until the service is healthy too. */
    healthy: false,
  })),
  z.strictObject({ service: SERVICE_NAME, healthy: z.boolean().default(false) }),
])

/**
 * The optional `manifest.json`, which sets a service's name, its permissions and how it runs. The name must match the name in the code. The
 * version overrides the version in the code, and the description is used only if the code has none. Unknown fields are accepted for forward
 * compatibility. `npm run docs` copies the doc comments of the keys to docs/reference/manifest.md.
 */
const MANIFEST = z
  .looseObject({
    /** Name of the service. It must match the name in the code. Default: from the code or the folder. */
    name: SERVICE_NAME.optional(),
    /** The folder's own service name. @hidden Set by `p2p deploy --name`, which replaces `name`. */
    renamedFrom: z.string().max(255).optional(),
    /** Whether main.py is the service's code. @hidden Set by detection. */
    pythonService: z.literal(true).optional(),
    /** Whether `exec` is only a placeholder for a TypeScript service that has yet to be built. @hidden Set by packing. */
    typeScriptService: z.literal(true).optional(),
    /** Overrides the version in the code. Up to 64 characters. */
    version: z.string().min(1).max(64).optional(),
    /** Used if the code has no description. Up to 1,000 characters. */
    description: z.string().max(1_000).optional(),
    /** [How the service runs](docs/reference/manifest.md#kinds). Default: `exec` or `container` if that key is set, and otherwise `process`. */
    kind: z.enum(SERVICE_KINDS).optional(),
    /** The [program](docs/reference/manifest.md#programs) to run. */
    exec: EXEC.optional(),
    /** The [container](docs/reference/manifest.md#containers) to run, or `false` to ignore the folder's Dockerfile. Default: that Dockerfile. */
    container: z.preprocess((value) => (value === false ? undefined : value), CONTAINER.optional()).optional(),
    /** Number of instances of a service in a node's `services_directory`. A deployed service uses `count` instead. Default: 1. */
    instances: z.int().min(1).max(INSTANCES_MAX).optional(),
    /** The [health check](docs/reference/manifest.md#health-checks). Default: `heartbeat`, or `tcp` for a program with one port. */
    health: HEALTH.optional(),
    /** The [restart policy](docs/reference/manifest.md#restart-policy). */
    restart: RESTART.optional(),
    /** The [resource limits](docs/reference/manifest.md#resource-limits) of each instance. */
    limits: z
      .strictObject({
        /** Maximum memory. Swap does not add to it. */
        memoryMb: z.int().min(16).max(1_048_576).optional(),
        /** Maximum number of CPU cores. */
        cpus: z.number().min(0.01).max(1_024).optional(),
        /** Maximum number of processes, including the first. Default: 512. */
        processes: z.int().min(1).max(65_536).optional(),
      })
      .optional(),
    /** [Permissions](docs/reference/manifest.md#permissions) beyond access to the service's own folder and data directory. */
    permissions: PERMISSIONS.optional(),
    /**
     * Port numbers by name, such as `{ "http": 8080 }`. Needs the `net` permission. For a program, 0 selects a free port from 12000 to 17999 at
     * each start, and another if the program exits because that one was taken meanwhile. `p2p services NAME` shows it.
     */
    ports: z.record(WORD, z.int().min(0).max(65_535)).optional(),
    /** `false` keeps a program's fixed ports [closed to other machines](docs/reference/networking.md#ports-of-programs). Default: `true`. */
    publish: z.boolean().optional(),
    /** [How HTTP requests are served](docs/reference/manifest.md#web). Default: by the `fetch` or `serve` handler, or at the only port. */
    web: z
      .strictObject({
        /**
         * Name of the port that receives requests. When `web` is present, a program gets the variables `PORT` and `HOST`. A TypeScript service
         * with `fetch` or `serve` needs no port. Default: the only port.
         */
        port: WORD.optional(),
        /** Folder of static files to serve. `"."` serves the whole folder and runs no code. Not for programs. */
        files: INNER_PATH.optional(),
        /** File to serve when no file matches, such as `index.html` for a single-page app. Needs `files`. */
        fallback: INNER_PATH.optional(),
        /**
         * Minimum role needed to [sign in](docs/guides/logins.md) to the hosts that `p2p deploy --host` creates. Change it later with
         * `p2p hosts set`.
         */
        login: z.enum(USER_ROLES).optional(),
      })
      .optional(),
    /**
     * URL paths that are [served from a volume](docs/reference/project-file.md#public-files), such as `{ "/media": "media" }`. This makes those
     * files public.
     */
    serve: SERVE.optional(),
    /**
     * Whether a program's [own folder](docs/reference/project-file.md#a-programs-folders) is read-only. Default: `false` for a new program with
     * `build`, and otherwise `true`.
     */
    readOnly: z.boolean().optional(),
    /**
     * Subfolders of a program's folder that are [writable, and reset at each start](docs/reference/project-file.md#a-programs-folders). The
     * default depends on the framework.
     */
    scratch: SCRATCH.optional(),
    /** The default of `scratch`. @hidden Set by detection. */
    detectedScratch: SCRATCH.optional(),
    /** `name` is the database within the server, and `port` the name of its port. @hidden Set from `database` in `p2p.yaml`. */
    managedDatabase: z
      .object({
        kind: z.enum(DATABASE_KINDS),
        version: z.string().regex(DATABASE_VERSION),
        name: z.string().regex(DATABASE_NAME),
        port: WORD,
        copies: z.literal(DATABASE_COPIES).optional(),
      })
      .optional(),
    /** The settings of a bucket. @hidden Set from `bucket` in `p2p.yaml`. */
    managedBucket: z
      .object({
        access: z.enum(BUCKET_ACCESS),
        copies: z.literal(BUCKET_COPIES).optional(),
        quotaMb: z.int().min(1).max(BUCKET_QUOTA_MB_MAX).optional(),
      })
      .optional(),
    /** Declares that the data directory and all files outside volumes may be lost. They then tie the service to no node, and raise no problem. */
    data: z.literal('ephemeral', 'must be "ephemeral" if the data is disposable; otherwise omit it').optional(),
    /** How a new version replaces the old one. */
    update: z
      .strictObject({
        /**
         * Whether new instances start before the old ones stop. The [default](docs/reference/manifest.md#update-order) depends on the service's
         * data and ports.
         */
        order: z.enum(['start-first', 'stop-first']),
      })
      .optional(),
    /**
     * Never runs two instances in the cluster at once, even in a partition. The price is a gap whenever the
     * [singleton](docs/guides/singletons.md) changes nodes.
     */
    singleton: z.boolean().optional(),
    /** Default configuration, which `service.config` returns. `p2p deploy --config` overrides it. */
    config: z.record(z.string(), z.json()).optional(),
    /**
     * [Environment variables](docs/reference/variables.md), which may contain [placeholders](docs/reference/manifest.md#placeholders). They
     * override `exec.env`, and `p2p deploy --env` overrides them.
     */
    env: z.record(z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE), TEXT).optional(),
    /** Shell command that runs once per deploy before any new instance starts, such as a database migration. */
    release: z.string().trim().min(1).max(4_096).optional(),
    /**
     * Up to 32 [named ports of other services](docs/guides/uses.md) that this service connects to, such as `{ "db": "postgres:sql" }`. Needs
     * the `net` permission.
     */
    uses: z.record(z.string().regex(USE_NAME, USE_NAME_RULE), z.string().regex(USE_TARGET, USE_TARGET_RULE)).optional(),
    /** Names of the secrets that the service needs. */
    secrets: z.array(WORD).max(64).optional(),
    /** How a change of configuration or secrets is [applied](docs/reference/manifest.md#reload). Default: `restart`. */
    reload: z.enum(['restart', 'signal']).optional(),
    /** Services that must be running before this one starts. Each is a name, or a map of the next two keys. */
    dependsOn: z.array(DEPENDENCY).max(64).optional(),
    /**
     * Timeout for loading the module, and separately for `initialize`. A program must pass its health check within this time. For a new
     * container or built program, it is also the default `--deadline`, if it exceeds 30 s. Default: 30,000, or 120,000 for Java with `build`, and
     * for a container with a volume or a generated Dockerfile.
     */
    startTimeoutMs: MILLISECONDS.optional(),
    /**
     * Timeout for running work when the service is stopped, and separately for `cleanup`. An update gives tasks and calls
     * [more time](deployments.md#running-work). For a program, it is the time between `stopSignal` and SIGKILL. A node that is shutting down
     * waits this long too. Default: 5,000. It is 30,000 for HTTP requests from a gateway, for a program without `web`,
     * and for a container without `web` and ports.
     */
    stopTimeoutMs: MILLISECONDS.optional(),
    /** Signal that stops a program, such as `SIGINT` for PostgreSQL or `SIGQUIT` for nginx. Default: `SIGTERM`. */
    stopSignal: z.enum(STOP_SIGNALS).optional(),
    /**
     * Name or ID of the Unix user who runs a program. It applies only if the node runs as root. For a container, it replaces the image's USER
     * and may be `user:group`. Default: the node's user.
     */
    user: z
      .string()
      .regex(/^\w[\w.-]{0,31}\$?(:\w[\w.-]{0,31})?$/, 'must be a user name or a numeric user ID')
      .optional(),
  })
  .superRefine(checkTogether)

export type Manifest = z.infer<typeof MANIFEST>

/** The schema of each field, without the checks of how they combine. */
export const MANIFEST_FIELDS = MANIFEST.shape

/** Fields that the packer sets. */
const GENERATED_FIELDS: readonly string[] = [
  'renamedFrom',
  'pythonService',
  'typeScriptService',
  'detectedScratch',
  'managedDatabase',
  'managedBucket',
]
/**
 * Known manifest fields. `files` selects what goes into the bundle. An unknown field is accepted unless it looks like a misspelling of a known
 * field.
 */
const FIELDS: readonly string[] = [...Object.keys(MANIFEST.shape), 'files'].filter(
  (key) => !GENERATED_FIELDS.includes(key),
)
/** Fields that earlier releases ignored. A bundle that they stored may hold any value under these names, or under a similar name. */
const LATER_FIELDS: readonly string[] = ['container', 'env', 'readOnly', 'release', 'scratch', 'serve', 'uses']
/** Minimum length of a field name that is checked for typos. Shorter names produce too many false matches. */
const MISSPELT_LENGTH_MIN = 4

export type HealthCheck = z.infer<typeof HEALTH>
export type ExecProgram = z.infer<typeof EXEC>

/** Restart rule of a service whose manifest has no `restart`. */
export const RESTART_DEFAULT: z.infer<typeof RESTART> = RESTART.parse({})
type CheckOf<Kind> = Extract<HealthCheck, { kind: Kind }>
export const HEARTBEAT_DEFAULT = HEALTH.parse({ kind: 'heartbeat' }) as CheckOf<'heartbeat'>
/** Default health check for a program that has one port and does not set `health`. */
export const TCP_DEFAULT = HEALTH.parse({ kind: 'tcp' }) as CheckOf<'tcp'>
const PERMISSIONS_NONE = PERMISSIONS.parse({})

/**
 * @returns an empty manifest if the file is missing or is a web app manifest
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED
 */
export async function readManifest(files: Files, path: string): Promise<Manifest> {
  const facts = await files.facts(path)
  if (!facts) return {}
  if (facts.sizeBytes > MANIFEST_BYTES_MAX) {
    throw manifestError(path, `file is too large (${facts.sizeBytes} bytes; the limit is ${MANIFEST_BYTES_MAX})`)
  }
  let text: string | undefined
  let value: unknown
  try {
    text = decodeText(await files.readFile(path))
    value = parseJsonText(text, path)
  } catch (error) {
    if (text === undefined) throw manifestError(path, messageOf(error))
    // A syntax error already names the file.
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', messageOf(error), { path })
  }
  return isWebAppManifest(value) ? {} : parseManifest(value, path)
}

/**
 * Validates the content of a manifest.
 * @param path the file name for error messages
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED listing each invalid field and its fix
 */
export function parseManifest(value: unknown, path = 'manifest.json'): Manifest {
  const checked = MANIFEST.safeParse(value)
  if (checked.success) return checked.data
  throw manifestError(path, checked.error.issues.map((issue) => manifestIssueText(issue, value)).join('; '))
}

/**
 * Validates the manifest of a bundle. Invalid values of {@link LATER_FIELDS} are dropped, so that bundles of earlier releases keep running.
 * @throws the same errors as {@link parseManifest}
 */
export function parseStoredManifest(value: Readonly<Record<string, unknown>>): Manifest {
  const invalid = MANIFEST.safeParse(value).error?.issues.map(({ path }) => path[0]) ?? []
  const retained = Object.entries(value).filter(([key]) => !(LATER_FIELDS.includes(key) && invalid.includes(key)))
  return parseManifest(Object.fromEntries(retained))
}

/** Returns the section that describes the service's program: `exec` or `container`. Undefined for a TypeScript service or a static site. */
export function programOf({ exec, container }: Manifest): ExecProgram | ContainerProgram | undefined {
  return exec ?? container
}

/** Returns the permissions that a manifest requests, with relative paths resolved against the service's folder. */
export function requestedPermissions(manifest: Manifest, folder: string): Permissions {
  const { net, childProcess, subject, privileges, read, write } = manifest.permissions ?? PERMISSIONS_NONE
  const absolute = (paths: readonly string[]): string[] => paths.map((path) => resolve(folder, path))
  return {
    net,
    childProcess,
    ...(subject && { subject }),
    ...(privileges && { privileges }),
    read: absolute(read),
    write: absolute(write),
  }
}

/** Runs the checks that need the whole manifest, rather than the value of one field. */
function checkTogether(manifest: z.infer<typeof MANIFEST>, context: z.RefinementCtx): void {
  const report: ReportIssue = (path, message) => {
    context.addIssue({ code: 'custom', path: path.split('.'), message })
  }

  checkSpelling(Object.keys(manifest), report)
  checkCombinations(manifest, report)
}

/** Reports the unknown keys that resemble a known field. Other unknown keys are accepted. */
function checkSpelling(keys: readonly string[], report: ReportIssue): void {
  for (const key of keys) {
    if (FIELDS.includes(key) || key.length < MISSPELT_LENGTH_MIN) continue

    const similar = didYouMean(key, FIELDS)
    if (similar !== undefined && !LATER_FIELDS.includes(similar)) report(key, `unknown field; did you mean ${similar}?`)
  }
}

/** Maximum number of unknown keys to list. A manifest.json generated by a build tool may have hundreds of keys. */
const UNKNOWN_KEYS_SHOWN_MAX = 16

/**
 * Returns the warnings to show before a valid manifest is deployed. They cover keys that have no effect, and paths that only a shell would
 * expand.
 * @returns sentences without a final full stop
 */
export function manifestNotes(manifest: Manifest): string[] {
  const parts = Object.entries(KNOWN_FIELDS).filter(
    ([part]) => (part !== 'exec' && part !== 'container') || manifest[part] !== undefined,
  )
  const { read = [], write = [] } = manifest.permissions ?? {}
  const noEffect = (key: string, advice: string): string => `"${key}" in manifest.json has no effect; ${advice}`
  const others: string[] = []
  const unknown = Object.keys(manifest).filter(
    (key) => !FIELDS.includes(key) && !GENERATED_FIELDS.includes(key) && !isDescriptiveKey(key),
  )
  const advised = unknown.flatMap((key) => {
    const part = parts.find(([, members]) => members.includes(key))?.[0]
    if (part) return noEffect(key, `did you mean "${part}": { "${key}": … }?`)
    const fix = replacementFor(key)
    const fixes: [string, string][] = fix === undefined ? nestedReplacements(key, manifest[key]) : [[key, fix]]
    if (fix === undefined) others.push(`"${key}"`)
    return fixes.map(([path, each]) => noEffect(path, `use ${each}`))
  })
  const listed = firstNames(others, UNKNOWN_KEYS_SHOWN_MAX)
  const { instances = 1 } = manifest
  return [
    ...advised,
    ...(others.length > 0
      ? [`Unknown keys in manifest.json have no effect: ${listed}. Known keys: ${FIELDS.join(', ')}`]
      : []),
    ...(instances > 1 ? [noEffect('instances', `for a deployed service, use p2p deploy --count ${instances}`)] : []),
    ...[...read, ...write]
      .filter((path) => /^[~$%]/.test(path))
      .map((path) => `The permission for "${path}" has no effect: use an absolute path`),
  ]
}

interface ManifestProblem {
  /** The keys that lead to the field; empty for the manifest as a whole. */
  path: string[]
  /** What is wrong, and the fix. */
  problem: string
}

/** Returns what {@link parseManifest} would refuse, for a caller that names the fields in its own way. */
export function manifestProblems(value: unknown): ManifestProblem[] {
  return MANIFEST.safeParse(value).error?.issues.flatMap((issue) => problemsOf(issue, value)) ?? []
}

/** Words a schema's complaint about a manifest, with the path and the fix. */
export function manifestIssueText(issue: z.core.$ZodIssue, manifest: unknown): string {
  return problemsOf(issue, manifest)
    .map(({ path, problem }) => (path.length === 0 ? problem : `${path.join('.')}: ${problem}`))
    .join('; ')
}

function problemsOf(issue: z.core.$ZodIssue, manifest: unknown): ManifestProblem[] {
  const path = issue.path.map(String)
  if (issue.code === 'invalid_type') {
    const provided = issue.path.reduce<unknown>((part, key) => (part as Record<PropertyKey, unknown>)[key], manifest)
    return [{ path, problem: wrongTypeText(issue.expected, provided) }]
  }
  if (issue.code === 'invalid_key') return [{ path, problem: issue.issues[0]?.message ?? issue.message }]
  if (issue.code !== 'unrecognized_keys') return [{ path, problem: issue.message }]
  const known = NESTED_FIELDS[path.join('.')] ?? KNOWN_FIELDS[path[0] ?? ''] ?? []
  return issue.keys.map((key) => {
    const near = didYouMean(key, known)
    const fix = replacementFor(key)
    const advice = `known fields: ${known.join(', ')}${fix === undefined ? '' : `; use ${fix}`}`
    return { path: [...path, key], problem: `unknown field; ${near === undefined ? advice : `did you mean ${near}?`}` }
  })
}

const TYPE_WORDS: Readonly<Record<string, string>> = {
  string: 'a string',
  int: 'an integer',
  number: 'a number',
  boolean: 'true or false',
  array: 'an array',
  object: 'an object',
  record: 'an object',
}

function wrongTypeText(expected: string, provided: unknown): string {
  if (provided === undefined) return 'is missing'
  const written = JSON.stringify(provided)
  if (expected === 'string' && typeof provided === 'number') return `must be a string: put ${written} in quotes`
  const isQuoted = typeof provided === 'string' && /^(?:-?\d+(?:\.\d+)?|true|false)$/.test(provided)
  return `must be ${TYPE_WORDS[expected] ?? expected}, not ${written.length > 60 ? `${written.slice(0, 60)}…` : written}${isQuoted ? '; remove the quotes' : ''}`
}

/** Known fields of the sections that reject unknown fields. Used to suggest corrections. */
const KNOWN_FIELDS: Readonly<Record<string, readonly string[]>> = {
  exec: Object.keys(EXEC.shape).filter((key) => key !== 'volumes'),
  container: Object.keys(CONTAINER.shape),
  restart: Object.keys(RESTART.shape),
  limits: ['memoryMb', 'cpus', 'processes'],
  permissions: Object.keys(PERMISSIONS.shape),
  health: ['kind', 'method', 'path', 'port', 'command', 'args', ...Object.keys(CHECK_TIMING)],
  dependsOn: ['service', 'healthy'],
  update: ['order'],
  web: ['port', 'files', 'fallback', 'login'],
}

const NESTED_FIELDS: Readonly<Record<string, readonly string[]>> = {
  'container.build': Object.keys(CONTAINER.shape.build.unwrap().shape),
  'container.network': Object.keys(CONTAINER.shape.network.unwrap().shape),
}

function manifestError(path: string, reason: string): RpcError {
  return new RpcError('P2P_SERVICE_LOAD_FAILED', `${path}: ${reason}`, { path })
}
