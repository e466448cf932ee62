import { hash } from 'node:crypto'
import type { RepositorySettings } from '../../contract/repository.ts'
import type { Forge } from './forge.ts'
import type { Remote } from './git-remote.ts'

export const REPOSITORIES_PREFIX = 'deploy/repository/'
export const FILES_PREFIX = 'deploy/stored-file/'

/** A connected repository. Its credentials are not among the cluster's secrets, because an operator can give any of those to a service. */
export interface RepositoryRecord extends RepositorySettings, Remote {
  name: string
  webhookSecret: string
  forge?: Forge | undefined
  by: string
}

/** A project with only a stored file is watched like a repository, whose one branch has a name that git does not allow. This record is not stored. */
export function standaloneRecord(name: string, by = ''): RepositoryRecord {
  return { name, project: name, url: '', branch: 'stored file', hostKeys: [], webhookSecret: '', by }
}

/** Returns the key of a branch's latest push or of its log, or without a branch the prefix of those keys. */
export function branchKey(kind: 'push' | 'push-log', name: string, branch?: string): string {
  return `deploy/${kind}/${name}/${branch === undefined ? '' : hash('sha256', branch).slice(0, 32)}`
}
