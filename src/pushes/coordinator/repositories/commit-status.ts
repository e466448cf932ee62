import { redactSecrets } from '../../../base/secrets/redact-secrets.ts'
import { awaitsChecks, STATUS_PREFIX } from '../../contract/push-text.ts'
import type { Push } from '../../plan/pushes.ts'
import type { CommitStatus } from './forge.ts'

/** Finds the first line that a failure quotes from a build, a release command or the app. Its secrets are already masked. */
const QUOTED_ERROR = /(?:exited with code \d+|killed by SIG\w+|logged): (.+?)(?: \| |\. [A-Z]|$)/m

/**
 * Words a push for its forge. It quotes only the app's own error. Other causes and warnings stay in the cluster, because a repository may be public.
 * @param name of the repository
 */
export function commitStatusOf(name: string, push: Push, link: string): CommitStatus {
  const { branch, commit, project, state, approval, isSkipped, message, warnings = [] } = push
  // Readers paste the command into a shell.
  const word = /^\w[\w./-]{0,50}$/.test(branch) ? branch : 'BRANCH'
  const run = (command: string): string => `${command} ${name}${project === name ? '' : ` --branch ${word}`}`
  const status = (shown: CommitStatus['state'], description: string): CommitStatus => ({
    commit,
    branch,
    link,
    description,
    state: shown,
    name: STATUS_PREFIX + project,
  })
  if (state === 'running') return status('pending', `Deploying ${project}`)
  if (awaitsChecks(push)) return status('failure', 'Not deployed, because the checks have not passed')
  if (state === 'failed' && approval)
    return status('held', `Needs approval. Run: ${run('p2p repos approve')} --commit ${commit.slice(0, 7)}`)
  const [, error] = QUOTED_ERROR.exec(message ?? '') ?? []
  if (state === 'failed' && error) return status('failure', `Failed: ${redactSecrets(error)}`)
  if (state === 'failed') return status('failure', `Failed. For the cause, run: ${run('p2p repos log')}`)
  if (push.siteFailure !== undefined) {
    const [, logged = push.siteFailure] = QUOTED_ERROR.exec(push.siteFailure) ?? []
    return status('failure', `Deployed, but not working: ${redactSecrets(logged)}`)
  }
  if (isSkipped) return status('success', `Not deployed. ${message}`)
  if (warnings.length === 0) return status('success', `Deployed ${project}`)
  return status(
    'success',
    `Deployed with ${warnings.length === 1 ? 'a warning' : 'warnings'}. Run: ${run('p2p repos log')}`,
  )
}
