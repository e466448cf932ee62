import { z } from 'zod'
import type { ApiProjectRequest } from '../../api/types.ts'
import { VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import type { PackedBundle } from '../../bundles/index.ts'
import { parseDuration } from '../../config/duration.ts'
import { DAY_MS } from '../../base/time.ts'
import { BUILD_MEMORY_MB } from '../../builds/contract/build.ts'

const COMMAND = z.string().trim().min(1).max(4_096)
const VARIABLE = z.string().regex(VARIABLE_NAME, VARIABLE_NAME_RULE)
const SECRET = z.string().regex(/^\/?[A-Za-z0-9][\w./-]*$/, "must be a secret's name, not its value")

const SETTINGS = z
  .strictObject({
    /** Shell command that replaces the detected installation. */
    install: z.union([COMMAND, z.literal(false)]),
    /** Shell command that replaces the detected build. */
    command: z.union([COMMAND, z.literal(false)]),
    /** Builds the folder as if it had no Dockerfile. */
    dockerfile: z.literal(false),
    /** Debian packages for a generated Dockerfile. */
    packages: z
      .array(z.string().regex(/^[a-z\d][a-z\d+.-]*[a-z\d+]$/, 'must be the name of a Debian package, such as ffmpeg'))
      .max(64),
    /** Variables for the build alone, which override the service's. */
    env: z.record(VARIABLE, z.union([z.string().max(4_096), z.number(), z.boolean()])),
    /** Secrets that the build gets: by variable, or a list of the service's variables. */
    secrets: z.union([VARIABLE, z.array(VARIABLE), z.record(VARIABLE, SECRET)]),
    /** Labels of the nodes that may build, instead of the service's. */
    label: z.record(z.string(), z.union([z.string(), z.number(), z.boolean()])),
    /** Memory limit in megabytes. Default: half of the node's memory. */
    memory: BUILD_MEMORY_MB,
    /** The build is killed after this time, from `1s` to `24h`. Default: `30m`. */
    timeout: z.string().refine((text) => {
      const ms = parseDuration(text) ?? 0
      return ms >= 1_000 && ms <= DAY_MS
    }, 'must be a duration from 1s to 24h, such as 45m'),
  })
  .partial()

export const BUILD_KEY = z.union([z.boolean(), COMMAND, SETTINGS])

export type BuildSettings = z.input<typeof SETTINGS>

/** @returns undefined if the service is not built on a node */
export function buildSettings(key: z.input<typeof BUILD_KEY> | undefined): BuildSettings | undefined {
  return key === true ? {} : typeof key === 'string' ? { command: key } : key || undefined
}

export function buildSecretNames({ secrets = [] }: BuildSettings): string[] {
  return typeof secrets === 'string' || Array.isArray(secrets) ? [secrets].flat() : Object.keys(secrets)
}

/** @param secrets `ofService` has the service's own, by variable. `inCluster` resolves a name in the file */
export function buildRequest(
  { secrets: listed = {}, env, label, memory, timeout }: BuildSettings,
  detected: NonNullable<PackedBundle['build']>,
  { ofService, inCluster }: { ofService: Readonly<Record<string, string>>; inCluster: (name: string) => string },
): ApiProjectRequest['services'][number]['build'] {
  const named =
    typeof listed === 'string' || Array.isArray(listed)
      ? [listed].flat().map((variable) => [variable, ofService[variable] ?? variable] as const)
      : Object.entries(listed)
  return {
    ...detected,
    secrets: Object.fromEntries(named.map(([variable, name]) => [variable, inCluster(name)])),
    env: env && asStrings(env),
    labels: label && asStrings(label),
    memory_mb: memory,
    timeout_ms: timeout === undefined ? undefined : parseDuration(timeout),
  }
}

function asStrings(values: object): Record<string, string> {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, String(value)]))
}
