import { cutText } from '../../../base/text/cut-text.ts'
import { isoTime } from '../../../base/time.ts'
import type { Deployment } from '../../contract/deployment.ts'

const COMMAND_CHARACTERS_MAX = 120

/** Explains a page that has been broken since these deployments ran their release commands, or ran as one-off jobs. */
export function migrationAdvice(deployments: readonly Deployment[]): string {
  const names = deployments.map(({ service, release }) =>
    release
      ? `the release command of ${service} (${cutText(release.command, COMMAND_CHARACTERS_MAX)})`
      : `the job ${service}`,
  )
  const time = isoTime(Math.min(...deployments.map(({ atMs }) => atMs)))
  const owner = deployments[0]?.project ?? deployments[0]?.service
  return `That page worked before ${names.join(' and ')} ran, and a rollback does not undo that. Deploy a fix, or restore the data to ${time} (p2p backups ${owner} shows whether you can) and run the previous version`
}
