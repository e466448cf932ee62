import { resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { refuseContainerFlags } from '../../../project-file/service/check-options.ts'
import { checkSource } from '../../deploy/check-source.ts'
import { wantsEmptyVolumes } from '../../deploy/confirm-plan.ts'
import {
  deployBody,
  OMITTED_OPTIONS_HELP,
  withDeployment,
  withLocations,
} from '../../../project-file/service/deploy-flags.ts'
import { readSource } from '../../../project-file/service/folder-source.ts'
import { packAndUpload, withBundle } from '../../../project-file/service/pack-and-upload.ts'
import { readProject } from '../../../project-file/project/read-project.ts'
import { requestPlan } from '../../deploy/request-plan.ts'
import { isFolder, requireFolder, targetOf } from '../../../project-file/service/service-folder.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection, withOutput } from '../../../client/options.ts'
import { changesAnything, planText } from '../../../deploy/contract/text/plan-text.ts'
import { show } from '../../../client/terminal/show.ts'
import { styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'

const REFUSED = 1
const CHANGES = 3

export function register(command: Command, wrap: ActionWrapper): void {
  planCommand(command).action(wrap(plan))
}

const planCommand = (command: Command) =>
  withOutput(withConnection(withDeployment(command.argument('[target]')))).addHelpText(
    'after',
    `${OMITTED_OPTIONS_HELP}
The target is a folder, a Compose file or a deployed service; by default, ./p2p.yaml. Bundles and images are uploaded, but nothing is deployed.
Exit codes: 0 no changes, 3 changes, 1 refused.

Examples:
  p2p plan
  p2p plan ./shop
  p2p plan shop --count 5
`,
  )

/**
 * `p2p plan DIR|SERVICE`: shows what a deploy would do.
 * @returns 0 for no changes, 3 for changes, 1 if the deploy would be refused
 */
async function plan(
  cli: CliContext,
  provided: string | undefined,
  flags: FlagsOf<typeof planCommand>,
): Promise<number> {
  const project = await readProject(cli, provided, flags)
  if (project) {
    const found = await (await import('../../deploy/deploy-project.ts')).planProject(cli, project, flags)
    return found ? exitCodeOf(found) : INTERRUPTED
  }
  const target = targetOf(provided, flags)
  const body = await deployBody(cli, flags)
  const isPath = isFolder(cli, target)
  // Service names cannot contain these characters, so the user meant a folder.
  if (!isPath && /[./\\]/.test(target)) requireFolder(cli, target)
  if (!isPath && flags.name !== undefined) throw usageError('--name requires a folder')
  if (!isPath) refuseContainerFlags(flags, 'no folder or image is given')
  const session = await connect(cli, flags)
  const bundle = isPath ? await packAndUpload(cli, session, resolve(cli.workingDirectory, target), flags) : undefined
  if (isPath && !bundle) return INTERRUPTED
  if (bundle && flags.image === undefined) {
    const folder = resolve(cli.workingDirectory, target)
    const source = await readSource(folder)
    // A plan changes nothing, so it warns where a deploy asks.
    await checkSource(cli, session, { service: bundle.service, source, folder }, { ...flags, force: true })
  }
  const service = bundle?.service ?? target
  const request = bundle ? withBundle(cli, body, bundle, flags) : body
  let response = await requestPlan(session, service, request)
  if (await wantsEmptyVolumes(cli, [response], flags, false))
    response = await requestPlan(session, service, { ...request, empty_volumes: true })
  const found = withLocations(cli, flags, response)
  await show(cli, flags.output, found, () => planText(found, styler(cli.output, cli.environment)))
  return exitCodeOf({ isRefused: found.refusals.length > 0, hasChanges: changesAnything(found) })
}

function exitCodeOf({ isRefused, hasChanges }: { isRefused: boolean; hasChanges: boolean }): number {
  if (isRefused) return REFUSED
  return hasChanges ? CHANGES : 0
}
