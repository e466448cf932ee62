import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { DAY_MS } from '../../base/time.ts'
import { VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import { BUILD_COMMAND, BUILT_FILE, IMAGE_BUILD, INNER_FOLDER } from '../../bundles/contract/build.ts'
import { USED_INPUTS } from '../../bundles/contract/repository-files.ts'
import { DIGEST, LABELS, SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { APP_ANSWERS, APP_ENTRY, PROBE_REQUEST } from './probe.ts'

export const BUILD_TIMEOUT_MS = 30 * 60_000
export const BUILD_MEMORY_MB = z.int().min(64).max(1_048_576)
/** How much of a build's log its node keeps for the leader. */
export const BUILD_OUTPUT = { linesMax: 1_000, charactersMax: 500 } as const

const READS_MAX = 1_500

/** Starts a plan's warning that a build lacks a variable. */
export const BUILD_LACKS = 'The build does not get'

export const EXPECTS_MAX = 128

export const PIN_CHARACTERS_MAX = 256

const VERSION_PIN = z.strictObject({
  runtime: z.string().max(32),
  range: describe(z.string().max(PIN_CHARACTERS_MAX), "The compatible versions, in npm's notation"),
  file: z.string().max(64),
  title: describe(z.string().max(PIN_CHARACTERS_MAX), 'Such as `Python 3.12`'),
})

/** How a service's source becomes its bundle. */
export const BUILD = z.strictObject({
  commands: z.array(BUILD_COMMAND).max(64),
  image: describe(
    IMAGE_BUILD.optional(),
    "Set instead of `commands` if the source has a Dockerfile for the node's engine",
  ),
  variables: describe(
    z.array(z.string().max(256)).max(512).optional(),
    "The arguments of the Dockerfile that get the values of the service's variables",
  ),
  reads: describe(
    z.array(z.string().max(128)).max(READS_MAX).optional(),
    'If it is set, a generated Dockerfile gets all variables of the service. Send `["*"]`: any changed variable that a build gets causes a new build',
  ),
  expects: describe(
    z.array(z.string().max(128)).max(EXPECTS_MAX).optional(),
    'The variables that the build is known to read without a default. They only cause warnings',
  ),
  pins: describe(
    z.array(VERSION_PIN).max(64).optional(),
    "The versions of the nodes' runtimes that a program's source asks for",
  ),
  entry: describe(APP_ENTRY.optional(), 'Set if the node should load the built app, and ask it for its settings'),
  folder: describe(INNER_FOLDER, "The service's folder within the source"),
  env: describe(
    z
      .record(z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE), z.string().max(4_096))
      .refine((names) => Object.keys(names).length <= 64, 'must have at most 64 variables')
      .optional(),
    "Variables for the build alone, which override the service's",
  ),
  secrets: describe(
    z
      .record(z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE), z.string().min(1).max(128))
      .refine((names) => Object.keys(names).length <= 8, 'must have at most 8 secrets')
      .optional(),
    'The secrets that the build gets, by variable',
  ),
  labels: describe(LABELS.optional(), "Labels of the nodes that may build it, instead of the service's placement"),
  memory_mb: describe(BUILD_MEMORY_MB.optional(), "By default, half of the node's memory"),
  timeout_ms: describe(z.int().min(1_000).max(DAY_MS).optional(), '30 minutes by default'),
})

export type Build = Internal<typeof BUILD>

export const BUILD_LOG = describe(
  z.object({ lines: z.array(z.string()), total: z.int() }),
  'The last lines of a build, and the number of lines that it has printed',
)

export type BuildLog = Internal<typeof BUILD_LOG>

export const REVISION_BUILDS = z.object({
  builds: z.array(
    z.object({
      service: z.string(),
      state: describe(
        z.enum(['waiting', 'running', 'succeeded', 'failed', 'skipped', 'reused']),
        'In the state `reused`, an earlier revision had already built the same',
      ),
      node_id: z.string().optional(),
      message: z.string().optional(),
      log: BUILD_LOG.optional(),
    }),
  ),
})

export type RevisionBuild = Internal<typeof REVISION_BUILDS>['builds'][number]

/** Set in a job's `env` if the node must refuse a runtime version that it cannot provide. */
export const STRICT_VERSIONS = 'P2P_STRICT_VERSIONS'

const INSTALLER_VARIABLE =
  /^(p?npm|yarn|bun|corepack|node(?!_ENV$)|puppeteer|playwright|cypress|sharp|electron|sentrycli|husky|skip|cargo|rust|pkg_config|ssl|ld)(_|$)|^(PATH|CI|CC|CXX|(C|CXX|CPP|LD|MAKE)FLAGS|PYTHON|JOBS)$|(^|_)(proxy|mirror|registry|download|binary|binaries|install|postinstall)(_|$)/i

/** Whether package managers, compilers or the install scripts of packages usually read a variable of this name. */
export function isInstallerVariable(name: string): boolean {
  return INSTALLER_VARIABLE.test(name)
}

/** What the leader asks a node to build. */
export const BUILD_JOB = z.strictObject({
  id: z.string().max(200),
  project: SERVICE_NAME,
  service: SERVICE_NAME,
  /** Builds with the same value share their caches, and so must trust each other. */
  cache: DIGEST,
  /** The project with which the cache is deleted, if that is another. */
  owner: SERVICE_NAME.optional(),
  source: DIGEST,
  commands: BUILD.shape.commands,
  image: IMAGE_BUILD.optional(),
  folder: INNER_FOLDER,
  env: z.record(z.string(), z.string()),
  secrets: z.record(z.string(), z.string()),
  memoryMb: BUILD_MEMORY_MB.optional(),
  timeoutMs: z.int(),
  /** The output of an earlier job is reused only if this is equal too. */
  salt: z.string().max(200),
  probe: PROBE_REQUEST.optional(),
  /** Set for a program, whose layers are compressed with zstd. A leader of 3.20 may omit it, and then gets gzip. */
  zstd: z.object({ runsHere: describe(z.boolean(), 'Whether this node is planned to run the service') }).optional(),
})

export type BuildJob = z.infer<typeof BUILD_JOB>

export const BUILD_PROGRESS = z.object({
  state: z.enum(['waiting', 'running', 'succeeded', 'failed']),
  log: BUILD_LOG,
  reason: z.string().optional(),
  /** The layers, and then the bundle. */
  files: z.array(BUILT_FILE).optional(),
  answers: APP_ANSWERS.optional(),
  used: USED_INPUTS.optional(),
})

export type BuildProgress = z.infer<typeof BUILD_PROGRESS>

/** In the manifest of a program whose build has downloaded Node.js: its version, a space, and the range that the app asks for. */
export const BUNDLED_NODE = 'P2P_BUNDLED_NODE'
