import { hash } from 'node:crypto'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import type { RepositorySettings } from '../../contract/repository.ts'
import type { Forge } from './forge.ts'
import type { Remote } from './git-remote.ts'

export const REPOSITORIES_PREFIX = 'deploy/repository/'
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
