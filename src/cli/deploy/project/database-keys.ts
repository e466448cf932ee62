import { z } from 'zod'
import { didYouMean } from '../../../base/did-you-mean.ts'
import { DATABASE_KINDS, DATABASE_VERSION, type DatabaseKind, type DatabaseVersion } from '../../../base/databases.ts'

const EXAMPLES: Readonly<Record<DatabaseKind, string>> = {
  postgres: '17',
  mysql: '8.4',
  mariadb: '11.4',
  redis: '8',
  valkey: '8',
}

export const DATABASE_KEY = z.string().superRefine((text, context) => {
  const message = databaseKeyProblem(text)
  if (message !== undefined) context.addIssue({ code: 'custom', message })
})

export const SETTINGS_KEY = z.record(
  z.string().regex(/^[A-Za-z][\w.-]{0,99}$/, "must be the name of one of the server's settings"),
  z.union([z.string().regex(/^\P{Cc}{0,4096}$/u, 'must be one line'), z.number(), z.boolean()]),
)

/** @param text a valid value of the key `database` */
export function parseDatabaseKey(text: string): DatabaseVersion {
  const [kind, version = ''] = text.split(':')
  return { kind: kind as DatabaseKind, version }
}

/** Returns the value of the key `database` that a new project would use. */
export function usualDatabaseKey(kind: DatabaseKind): string {
  return `${kind}:${EXAMPLES[kind]}`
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
