import { hash } from 'node:crypto'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import type { RepositorySettings } from '../../contract/repository.ts'
import type { Forge } from './forge.ts'
import type { Remote } from './git-remote.ts'

const REPOSITORIES_PREFIX = 'deploy/repository/'
/** For those that owners have connected. A leader of 3.13 does not read it, because it would let them reach any address. */
const EXTERNAL_PREFIX = 'deploy/external-repository/'
/** For those that wait for checks. A leader of 3.19 does not read it, because it would deploy commits that have failed them. */
const CHECKED_PREFIX = 'deploy/checked-repository/'
/** Oldest first. */
export const RECORD_PREFIXES = [REPOSITORIES_PREFIX, EXTERNAL_PREFIX, CHECKED_PREFIX]
export const FILES_PREFIX = 'deploy/stored-file/'

/** A connected repository. Its credentials are not among the cluster's secrets, because an operator can give any of those to a service. */
export interface RepositoryRecord extends RepositorySettings, Omit<Remote, 'external'> {
  name: string
  webhookSecret: string
  forge?: Forge | undefined
  by: string
  /** Set if an owner has connected it. It must then be outside the cluster, even after an admin has changed its settings. */
  isExternal?: true | undefined
  /** Set if an upgrade has set `withoutSandbox`, and no admin has decided yet. */
  isSandboxUnconfirmed?: true | undefined
}

export function recordKey({ name, checks, isExternal }: RepositoryRecord): string {
  if (checks) return CHECKED_PREFIX + name
  return (isExternal ? EXTERNAL_PREFIX : REPOSITORIES_PREFIX) + name
}

export function remoteOf(record: RepositoryRecord, { external }: { external: ExternalHosts }): Remote {
  const { url, token, deployKey, hostKeys, isExternal } = record
  return { url, token, deployKey, hostKeys, external: isExternal && external }
}

/** A project with only a stored file is watched like a repository, whose one branch has a name that git does not allow. This record is not stored. */
export function standaloneRecord(name: string, by = ''): RepositoryRecord {
  return { name, project: name, url: '', branch: 'stored file', hostKeys: [], webhookSecret: '', by }
}

/** Returns the key of a branch's latest push, of its log or of the file that it replaces, or without a branch the prefix of those keys. */
export function branchKey(kind: 'push' | 'push-log' | 'push-file', name: string, branch?: string): string {
  return `deploy/${kind}/${name}/${branch === undefined ? '' : hash('sha256', branch).slice(0, 32)}`
}
