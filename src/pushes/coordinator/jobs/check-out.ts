import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { cutText } from '../../../base/text/cut-text.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import type { BuildProcess } from '../../../runtime/index.ts'
import type { PushResult } from '../../contract/push-result.ts'
import { hasSkipMarker } from '../../plan/skip-marker.ts'
import { gitError, type Remote, withGitAccess } from '../repositories/git-remote.ts'
import type { AttemptLog } from './attempt-log.ts'

const MINUTES_MAX = 10
const SUBJECT_CHARACTERS_MAX = 100
/** Limits the search for the running commit in the history of the new one. */
const HISTORY = { commitsMax: 50, secondsMax: 20 } as const

/**
 * Takes the URL, the commit, and the running commit if there is one. It prints three fields that are separated by NUL:
 * the running commit if the new one is known to lack it, the subject, and the message.
 *
 * The running commit is usually the parent, and then no history is fetched. A history that lacks it is proof only if it
 * is complete, or reaches a common ancestor.
 */
const SCRIPT = `set -e
exec 3>&1 1>&2
commit=$2 running=$3
fetch_history() { timeout ${HISTORY.secondsMax} git fetch --quiet --depth ${HISTORY.commitsMax} --no-tags --no-recurse-submodules origin "$1"; }
lacks_running() {
  git cat-file commit "$commit" | sed '/^$/q' | grep -q "^parent $running" && return 1
  fetch_history "$commit" || return 1
  git rev-list "$commit" | grep -q "^$running" && return 1
  [ "$(git rev-parse --is-shallow-repository)" = false ] && return 0
  fetch_history "$running" && base=$(git merge-base "$commit" "$running") && [ "$base" != "$running" ]
}
git init --quiet
git remote add origin "$1"
git fetch --quiet --depth 1 --no-tags origin "$commit"
git checkout --quiet --detach "$commit"
git submodule --quiet update --init --recursive --depth 1
if [ -n "$running" ] && lacks_running >/dev/null 2>&1 3>&-; then printf %s "$running" >&3; fi
git log -1 --format=%x00%s%x00%B >&3`

/** `required` makes a checkout fail without git-lfs, instead of deploying pointer files. */
export const LFS_FILTER = '[filter "lfs"]\nprocess = git-lfs filter-process\nrequired = true\n'

/** git-lfs follows any address that the commit or the server names, and uses no proxy for loopback. */
const NO_LFS_FILTER =
  '[filter "lfs"]\nsmudge = "echo Git LFS is refused in a repository that an owner has connected >&2; false"\nrequired = true\n'

/** Runs the processes of one job in its folder. Their standard error goes to the job's log. */
export interface JobSandbox {
  home: string
  run: (
    process: Pick<BuildProcess, 'command' | 'env' | 'readable' | 'takeInput'>,
    limit: { limitMs: number; lateMessage: string },
  ) => Promise<{ code: number | null; output: string; isTruncated: boolean }>
}

export interface CheckoutChoice {
  /** Without a URL, nothing is checked out. */
  remote: Remote
  commit: string
  runningCommit?: string | undefined
  log: AttemptLog
}

export interface Checkout {
  kind: 'checkout'
  subject: string
  hasSkipMarker: boolean
  /** Has the running commit if this one is known not to descend from it, as after a force-push. */
  lacksCommits: string[]
}

/** Checks a commit out into the sandbox's folder, with its submodules. */
export async function checkOut(
  { home, run }: JobSandbox,
  { remote, commit, runningCommit = commit, log }: CheckoutChoice,
): Promise<Checkout | Extract<PushResult, { kind: 'failure' }>> {
  const sought = commit.startsWith(runningCommit) ? '' : runningCommit
  const earlierLines = log.read().total

  const { code, output } = await withGitAccess(remote, async (access, directory) => {
    await writeFile(join(directory, '.gitconfig'), remote.external ? NO_LFS_FILTER : LFS_FILTER, { flag: 'a' })
    return run(
      {
        command: ['/bin/sh', '-c', SCRIPT, 'sh', remote.url, commit, sought],
        env: { ...access, TMPDIR: home, GIT_DEFAULT_HASH: commit.length === 64 ? 'sha256' : 'sha1' },
        readable: [directory],
      },
      { limitMs: MINUTES_MAX * MINUTE_MS, lateMessage: `The checkout took more than ${MINUTES_MAX} minutes` },
    )
  })

  if (code !== 0) {
    const { message, details } = gitError(log.linesAfter(earlierLines))
    const isTemporary = code === null || details['reason'] === 'network'
    return { kind: 'failure', message: `The checkout failed: ${message}`, isTemporary }
  }

  const [lacked, title = '', message = ''] = output.split('\0')
  const subject = cutText(log.clean(title), SUBJECT_CHARACTERS_MAX)
  log.write(`Checked out ${commit.slice(0, 7)} ${subject}`)

  return { kind: 'checkout', subject, hasSkipMarker: hasSkipMarker(message), lacksCommits: lacked ? [sought] : [] }
}
