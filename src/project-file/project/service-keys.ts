import { z } from 'zod'
import type { ApiProjectRequest } from '../../api/types.ts'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { USE_NAME, USE_NAME_RULE, USE_TARGET, USE_TARGET_RULE } from '../../base/services/uses.ts'
import { VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import { parseDuration } from '../../config/duration.ts'
import { COUNT } from '../../deploy/contract/deployment-schemas.ts'
import { GENERATED_LENGTH, PROJECT_SERVICES_MAX } from '../../deploy/contract/project-schemas.ts'
import { type Manifest, MANIFEST_FIELDS } from '../../service/index.ts'
import { COPIES_KEY, DATABASE_KEY, SETTINGS_KEY } from './database-keys.ts'
import { PROJECT_BACKUP, SERVICE_BACKUP_KEYS } from './project-backups.ts'
import { BUILD_KEY } from './build-key.ts'
import { CHECK_PATH, CHECK_PATHS } from '../../deploy/contract/page-schemas.ts'

const NAME = z.string().refine(isServiceName, 'must be 1 to 63 letters, digits, "_" or "-", starting with a letter')
const TEXT = z.string().trim().min(1)
const DURATION = z.string().refine((text) => parseDuration(text) !== undefined, 'must be a duration such as 30s or 5m')
/** YAML users write a single item without brackets. */
const listOf = (item: z.ZodString) => z.union([item, z.array(item).max(64)])
/** Numbers and booleans are taken as they are written. */
const SCALAR = z.union([z.string(), z.number(), z.boolean()])

export const CHECK_KEY = z.union([z.boolean(), CHECK_PATH, CHECK_PATHS])

/** The keys that are flags of `p2p deploy`. `requestOf` checks how they combine. */
const FLAG_KEYS = {
  name: NAME.describe('Name in the cluster, instead of PROJECT-SERVICE. An existing service of that name is adopted'),
  image: TEXT.describe('Image to run, instead of a folder'),
  port: z.int().min(1).max(65_535).describe('Port that the program listens on in the container'),
  pull: z.boolean().describe('Pull the image or its base images at every deploy'),
  platform: TEXT.describe('Platform to build or pull for, such as linux/arm64'),
  hosts: listOf(TEXT).describe('Hostnames, with optional paths, that route to the service'),
  login: z.enum([...USER_ROLES, 'none']).describe('Role that visitors of the hosts need'),
  count: COUNT.describe('Total number of instances, or "every" for one on each eligible node'),
  every: z.boolean().describe('Run one instance on every eligible node'),
  label: z.record(z.string(), SCALAR).describe('Labels that a node must have'),
  'spread-by': TEXT.describe('Spread instances across the values of this label'),
  'per-node': z.int().min(1).max(DEPLOYED_SERVICE.countMax).describe('Maximum instances per node'),
  memory: z.int().min(0).max(DEPLOYED_SERVICE.memoryMbMax).describe('Megabytes to reserve for each instance'),
  cpus: z.number().min(0).max(DEPLOYED_SERVICE.cpusMax).describe('CPU cores to reserve for each instance'),
  env: z.record(z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE), SCALAR).describe('Environment variables'),
  'env-file': listOf(TEXT).describe('Files of environment variables, which "env" overrides'),
  secrets: z
    .record(
      z.string().min(1).max(128),
      z.union([
        z.string().regex(/^\/?[A-Za-z0-9][\w./-]*$/, "must be a secret's name, not its value"),
        z.strictObject({ generate: z.literal(true), length: GENERATED_LENGTH.optional() }),
      ]),
    )
    .describe(
      'Secrets by variable. NAME is the secret PROJECT/NAME; A/B and /NAME are names in the cluster; { generate: true } creates PROJECT/VARIABLE',
    ),
  uses: z
    .record(z.string().regex(USE_NAME, USE_NAME_RULE), z.string().regex(USE_TARGET, USE_TARGET_RULE))
    .describe('Ports of other services, as SERVICE:PORT, for {uses:NAME}'),
  config: z.union([TEXT, z.record(z.string(), z.unknown())]).describe('Configuration, or a YAML or JSON file with it'),
  grant: listOf(TEXT).describe('Permissions, such as net, childProcess or read=/path'),
  strategy: z.enum(['rolling', 'canary', 'all-at-once']),
  batch: z.int().min(1).max(DEPLOYED_SERVICE.countMax).describe('Nodes to update at a time'),
  watch: DURATION.describe('How long to observe a canary'),
  'healthy-for': DURATION.describe('How long a new instance must stay healthy'),
  deadline: DURATION.describe('The rollout fails if new instances are not healthy within this time'),
  check: CHECK_KEY.describe(
    "Paths that must work before a new version gets visitors, instead of each host's root; or false",
  ),
  after: listOf(TEXT).describe('Services that must be running first, or healthy with SERVICE=healthy'),
  release: z
    .union([TEXT.max(4_096), z.literal(false)])
    .describe('Shell command to run once before new instances start'),
  'release-timeout': DURATION,
  once: z.boolean().describe('Run as a one-off job'),
  cron: TEXT.describe('Run as a job on this schedule'),
  'time-zone': TEXT,
  retries: z.int().min(0).max(DEPLOYED_SERVICE.retriesMax),
}

const OWN_KEYS = {
  sticky: z.boolean().describe('Sticky sessions: keep each client of the hosts on one instance'),
  backup: SERVICE_BACKUP_KEYS.describe("Backup settings that override the project's, or false for no backups"),
  database: DATABASE_KEY.describe(
    'Run a database: postgres, mysql, mariadb, redis or valkey, with its version, such as "postgres:17"',
  ),
  copies: COPIES_KEY.describe('3 gives a database two standbys on other machines, one of which takes over if needed'),
  settings: SETTINGS_KEY.describe("Settings of a database's server"),
  path: TEXT.describe('Folder to deploy, relative to the file'),
  build: BUILD_KEY.describe('Install and build on a node: true, a build command, or settings'),
  command: TEXT.max(4_096).describe("Shell command that replaces the detected one, or the image's"),
  volumes: listOf(
    z
      .string()
      .regex(
        /^[A-Za-z_][\w.-]{0,62}(=[^:=]+)?(:[^:]+(:r[ow])?)?$/,
        'must be NAME, NAME:subfolder or NAME:~ for a program, or NAME:/path[:ro] for a container',
      ),
  ).describe(
    "Volumes of the project: NAME for {volume:NAME}, NAME:subfolder in a program's folder, NAME:~ for its home, or NAME:/path[:ro] in a container. NAME=OLD keeps the files of a renamed volume",
  ),
  'start-empty': listOf(TEXT).describe('New data that may take the place of earlier data, as the refusal names it'),
}

const {
  name: _name,
  renamedFrom: _renamedFrom,
  instances: _instances,
  detectedScratch: _detected,
  managedDatabase: _managed,
  ...fields
} = MANIFEST_FIELDS
const { env: _env, secrets: _secrets, uses: _uses, config: _config, release: _release, ...MANIFEST_ONLY } = fields

/** The keys that only `manifest.json` has. They replace those of the folder's own manifest. */
export const MANIFEST_KEYS = {
  ...MANIFEST_ONLY,
  // The key `command` may provide the command.
  exec: MANIFEST_ONLY.exec.unwrap().omit({ volumes: true }).partial({ command: true }).optional(),
  files: z.array(z.string()).describe('Files to deploy; "!NAME" excludes one'),
}

export const SERVICE = z.strictObject({ ...OWN_KEYS, ...FLAG_KEYS, ...MANIFEST_KEYS }).partial()
export type ServiceKeys = z.input<typeof SERVICE>

/** A service's keys without `{ generate: true }` and `{url:…}`. */
export interface ResolvedKeys extends Omit<ServiceKeys, 'secrets'>, Pick<Manifest, 'managedDatabase'> {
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
  name: NAME.describe('Name of the project'),
  services: SERVICES,
  env: FLAG_KEYS.env.optional().describe('Environment variables of every service'),
  backup: PROJECT_BACKUP.optional().describe('Backups of the data of every service'),
})
export type ProjectFile = z.input<typeof PROJECT_FILE>
