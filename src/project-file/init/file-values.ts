/* Reads a p2p.yaml in the same way when it is proposed and when it is reviewed, so that the two can be compared. */
import { hash } from 'node:crypto'
import { P2PError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { Remedy } from '../../pushes/contract/setup.ts'
import { parseProjectFile } from '../project/project-file.ts'
import { s3Variables } from '../project/s3-variables.ts'
import type { ServiceKeys } from '../project/service-keys.ts'

/** The services of a file, by their keys. */
export type FileServices = ReadonlyMap<string, ServiceKeys>

/** A place in a file: a service, and the path of keys below it, such as `['env', 'PORT']`. */
export type FilePlace = NonNullable<Remedy['until']>

/** Returns undefined if the file is invalid. */
export function parseServices(fileText: string): FileServices | undefined {
  try {
    const { services } = parseProjectFile(fileText, 'p2p.yaml')
    return new Map(Object.entries(services))
  } catch (error) {
    if (error instanceof P2PError) return undefined
    throw error
  }
}

/**
 * Returns the value at a path below a service, or undefined if it is not set. Both `env` and `secrets` find every variable of the service,
 * including those of its bucket, because the app gets it either way.
 */
export function valueAt(keys: ServiceKeys = {}, path: readonly string[]): unknown {
  const variables = { ...s3Variables(keys), ...keys.env, ...keys.secrets }
  let value: unknown = { ...keys, env: variables, secrets: variables }

  for (const key of path) {
    if (typeof value !== 'object' || value === null) return undefined
    value = ownValue(value as Record<string, unknown>, key)
  }
  return value
}

/** Returns a digest of a place and its value. Drafts store it, so its input must stay the same in later releases. */
export function digestAt(keys: ServiceKeys | undefined, { service, path }: FilePlace): string {
  const value = valueAt(keys, path)
  return hash('sha256', JSON.stringify([service, path, value]), 'base64url')
}
