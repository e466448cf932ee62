import { execFile } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { GIT_LFS, GITEA, RESTIC, SANDBOX } from '../../../scripts/parts.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import type { startGitea } from './gitea.ts'

type Forge = Awaited<ReturnType<typeof startGitea>>

export const NO_FORGE = ![join(GITEA, 'gitea'), join(GIT_LFS, 'git-lfs')].every(existsSync) && 'needs gitea and git-lfs'

const PATH = [process.env['PATH'], GIT_LFS, SANDBOX, RESTIC.oldest].join(delimiter)

/** Returns the variables of a coordinator that deploys the forge's pushes. */
export function variablesFor({ certificateFile }: Forge): Record<string, string> {
  return { SSL_CERT_FILE: certificateFile, NODE_EXTRA_CA_CERTS: certificateFile, PATH }
}

/** A developer's git, with a clone of each repository in `cwd`. */
export async function gitClient(forge: Forge, cwd: string) {
  const env = { PATH, HOME: cwd, GIT_SSL_CAINFO: forge.certificateFile, GIT_CONFIG_NOSYSTEM: '1' }
  const git = async (repository: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)('git', args, { cwd: join(cwd, repository), env })).stdout.trim()
  await writeFolder(cwd, {
    '.gitconfig': '[user]\nname = Ada\nemail = ada@example.com\n[credential]\nhelper = store\n',
    '.git-credentials': forge.url.replace('//', `//team:${forge.token}@`),
  })
  const create = async (name: string): Promise<void> => {
    await forge.api('user/repos', { name, private: true })
    mkdirSync(join(cwd, name))
    await git(name, 'init', '--initial-branch', 'main')
    await git(name, 'remote', 'add', 'origin', `${forge.url}/team/${name}.git`)
  }
  /** Commits the files and pushes them by force. @returns the commit */
  const push = async (name: string, subject: string, files: Record<string, string>, branch = 'main') => {
    await writeFolder(join(cwd, name), files)
    await git(name, 'add', '--all')
    await git(name, 'commit', '--allow-empty', '--message', subject)
    await git(name, 'push', '--force', 'origin', `HEAD:refs/heads/${branch}`)
    return git(name, 'rev-parse', 'HEAD')
  }
  return { git, create, push }
}
