import { ownValue } from '../../base/json/own-value.ts'
import { DATABASE_TITLES } from '../../base/services/databases.ts'
import { cutRemark, type FileReview, REMARKS_MAX } from '../../pushes/contract/setup.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { type FileServices, valueAt } from './file-values.ts'

/** The start of a placeholder such as `{url:db}`. It captures the key of the service. */
const URL_PLACEHOLDER = /\{url:([\w-]+)/g

/**
 * Sums up one service of a p2p.yaml for its review.
 * @param proposedTitle what the proposal has found out about it, such as its framework
 */
export function serviceCard(
  key: string,
  keys: ServiceKeys,
  services: FileServices,
  proposedTitle: string | undefined,
): FileReview['services'][number] {
  const title = storageTitle(keys) ?? keys.image ?? proposedTitle ?? keys.command ?? 'an app'
  const publicPaths = Object.keys(valueAt(keys, ['serve']) ?? {})

  return {
    key: cutRemark(key),
    title: cutRemark(title),
    hosts: cutList(keys.hosts),
    databases: cutList(usedDatabases(keys, services)),
    volumes: cutList(keys.volumes),
    publicPaths: cutList(publicPaths),
    release: keys.release ? cutRemark(keys.release) : undefined,
  }
}

/** Returns undefined unless the service is a bucket or a database. */
function storageTitle({ database, bucket }: ServiceKeys): string | undefined {
  if (bucket) return `a ${bucket} bucket`
  if (database === undefined) return undefined

  const [kind = '', version = ''] = database.split(':')
  const engine = ownValue(DATABASE_TITLES, kind) ?? kind
  return `${engine} ${version}`
}

/** Returns the keys of the databases whose URL is in one of the service's variables. */
function usedDatabases({ env = {} }: ServiceKeys, services: FileServices): string[] {
  const placeholders = JSON.stringify(env).matchAll(URL_PLACEHOLDER)
  const used = new Set(placeholders.map(([, key = '']) => key))
  return [...used].filter((key) => services.get(key)?.database)
}

/** @param items a file may give a single item without a list */
function cutList(items: string | string[] = []): string[] {
  const list = [items].flat()
  return list.slice(0, REMARKS_MAX).map(cutRemark)
}
