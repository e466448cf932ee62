import { z } from 'zod'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import {
  DATABASE_COPIES,
  DATABASE_KINDS,
  DATABASE_VERSION,
  type DatabaseKind,
  type DatabaseVersion,
} from '../../base/services/databases.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import { DATABASE_SETTING } from '../../databases/contract/database-schemas.ts'

export const DATABASE_KEY = z.string().superRefine((text, context) => {
  const message = databaseKeyProblem(text)
  if (message !== undefined) context.addIssue({ code: 'custom', message })
})

export const COPIES_KEY = z.literal([1, DATABASE_COPIES, 'auto'], {
  error: ({ input }) =>
    input === 2
      ? 'must be 1 or 3, or auto. With two copies, the loss of either would stop all writes'
      : `must be 1 or 3${input === '1' || input === '3' ? ', without quotes' : ', or auto'}`,
})

export const SETTINGS_KEY = z.record(DATABASE_SETTING.shape.name, DATABASE_SETTING.shape.value)

/** @param text a valid value of the key `database` */
export function parseDatabaseKey(text: string): DatabaseVersion {
  const [kind, version = ''] = text.split(':')
  return { kind: kind as DatabaseKind, version }
}

/** Returns the value of the key `database` that a new project would use. */
export function usualDatabaseKey(kind: DatabaseKind): string {
  return `${kind}:${serverOf(kind).image.usualVersion}`
}

function databaseKeyProblem(text: string): string | undefined {
  const [, kind = '', version = ''] = /^([^:]*):?(.*)$/s.exec(text) ?? []
  const known = DATABASE_KINDS.find((each) => each === kind)
  if (known === undefined) {
    const meant = didYouMean(kind, DATABASE_KINDS)
    return `unknown kind "${kind}"; ${meant ? `did you mean ${meant}?` : `use one of ${DATABASE_KINDS.join(', ')}, or run another server with "image"`}`
  }
  if (DATABASE_VERSION.test(version)) return undefined
  const [, numbers] = /^(\d+(?:\.\d+)*)-/.exec(version) ?? []
  return numbers === undefined
    ? `needs a major version, as in "${usualDatabaseKey(known)}", because the data belongs to it`
    : `takes only a version; write database: "${kind}:${numbers}" and image: "${text}"`
}
