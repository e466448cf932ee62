import { resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { isForceable } from '../../../deploy/contract/deployment.ts'
import { applyDeploy, checkHosts, setHosts } from '../../deploy/apply-deploy.ts'
import { askGrants } from '../../deploy/ask-grants.ts'
import { checkSource } from '../../deploy/check-source.ts'
import { confirmPlans, wantsEmptyVolumes } from '../../deploy/confirm-plan.ts'
import { confirmReplacement } from '../../deploy/confirm-replacement.ts'
import {
  deployBody,
  OMITTED_OPTIONS_HELP,
  withDeployment,
  withLocations,
} from '../../../project-file/service/deploy-flags.ts'
import { grantedOf } from '../../../project-file/service/service-settings.ts'
import { readSource } from '../../../project-file/service/folder-source.ts'
import { loginOption } from '../../../project-file/service/host-login.ts'
import { packAndUpload, withBundle } from '../../../project-file/service/pack-and-upload.ts'
import { readProject } from '../../../project-file/project/read-project.ts'
import { requestPlan } from '../../deploy/request-plan.ts'
import { requireFolder, targetOf } from '../../../project-file/service/service-folder.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, collect, type FlagsOf, withChange } from '../../../client/options.ts'
import { changesAnything, planText } from '../../../deploy/contract/text/plan-text.ts'
import { styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'

type Flags = FlagsOf<typeof deployCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  deployCommand(command).action(wrap(deploy))
}

const INTRODUCTION = `Deploy the project in ./p2p.yaml. "p2p init --from ." writes that file for an existing app:

  name: shop
  services:
    web: { path: ., count: 2, hosts: [shop.example] }

The argument may name another folder or project file, or a Compose file. A folder without such a
file, or an --image, is deployed as a single service. The options from "Placement" on describe
such a service; in p2p.yaml, they are keys of each service.`

const SKIPPED_REHEARSAL =
  'warning: This change is not rehearsed, so the rehearsal of the next one starts without data\n'
const NO_REHEARSAL = 'warning: --skip-rehearsal has no effect, because this deploy has no "rehearse: true"\n'

const deployCommand = (command: Command) =>
  withChange(withDeployment(command.argument('[folder]')))
    .configureHelp({ commandDescription: () => INTRODUCTION })
    .option('-y, --yes', 'skip the confirmation prompt for changing the count of a service with data')
    .option('--skip-rehearsal', 'deploy at once, although p2p.yaml has "rehearse: true"')
    .optionsGroup('Routing:')
    .option('--host <name>', 'route this hostname, with an optional path, to the service (repeatable)', collect)
    .addOption(loginOption())
    .addHelpText(
      'after',
      `${OMITTED_OPTIONS_HELP}
Ctrl-C stops waiting; the rollout continues. With --once, waits for the run to finish.
Exit codes: 0 deployed, 1 refused or failed, 3 proposed by an agent, 130 interrupted; with --once, the program's exit code.

Examples:
  p2p deploy                                    the project in ./p2p.yaml
  p2p deploy --environment staging
  p2p deploy --preview new-cart
  p2p deploy compose.yaml --host web=shop.example --grant net
  p2p deploy ./shop                             deploy or update a single service
  p2p deploy ./shop --count 3 --label disk=ssd --grant net
  p2p deploy ./shop --strategy canary --watch 5m --reason "new prices"
  p2p deploy ./shop --secret db_password=shop/db --config shop.yaml
  p2p deploy ./site --host shop.example
  p2p deploy ./backup --cron "0 3 * * *" --time-zone Europe/Berlin
  p2p deploy ./shop --release 'node migrate.js'
  p2p deploy ./app --host shop.example --grant net   a folder with a Dockerfile
  p2p deploy --image redis:8 --name cache --grant net
`,
    )

/** `p2p deploy DIR|FILE` */
async function deploy(cli: CliContext, target: string | undefined, flags: Flags): Promise<number> {
  if (flags.login !== undefined && !flags.host) {
    throw usageError('--login requires --host')
  }
  const project = await readProject(cli, target, flags)
  if (flags.skipRehearsal) cli.stderr.write(project?.rehearses ? SKIPPED_REHEARSAL : NO_REHEARSAL)
  if (project?.rehearses && !flags.skipRehearsal)
    return (await import('../../rehearsal/deploy-rehearsed.ts')).deployRehearsed(cli, project, flags)
  if (project) return (await import('../../deploy/deploy-project.ts')).deployProject(cli, project, flags)
  const folder = targetOf(target, flags)
  const requested = await deployBody(cli, flags)
  requireFolder(cli, folder)
  const session = await connect(cli, flags)
  const path = resolve(cli.workingDirectory, folder)
  const source = flags.image === undefined ? await readSource(path) : undefined
  const bundle = await packAndUpload(cli, session, path, flags, async (name, { web }) => {
    if (flags.image === undefined) await checkSource(cli, session, { service: name, source, folder: path }, flags)
    await checkHosts(session, name, { ...flags, manifestLogin: web?.login })
  })
  if (!bundle) return INTERRUPTED
  const { service, manifest } = bundle
  const body = withBundle(cli, { ...requested, ...(source && { source }) }, bundle, flags)
  const hosts = { ...flags, manifestLogin: manifest.web?.login }
  let found = await requestPlan(session, service, body)
  const grant = await askGrants(cli, service, found)
  if (grant) {
    body.granted = grantedOf(grant)
    found = await requestPlan(session, service, body)
  }
  if (await wantsEmptyVolumes(cli, [found], flags, true)) {
    body.empty_volumes = true
    found = await requestPlan(session, service, body)
  }
  const plan = withLocations(cli, flags, found)
  cli.stderr.write(planText(plan, styler(cli.stderr, cli.environment)))
  // A deploy can be refused even when the plan changes nothing.
  if (plan.refusals.length === 0 && !changesAnything(plan)) return setHosts(cli, session, service, hosts)
  if (plan.refusals.length > 0 && !flags.force) {
    const canForce = plan.refusals.every(isForceable)
    cli.stderr.write(`Nothing was changed${canForce ? '. Use --force to deploy anyway' : ''}\n`)
    return 1
  }
  await confirmReplacement(cli, session, { service, secrets: body.secrets }, flags)
  await confirmPlans(cli, [plan], flags)
  return applyDeploy(cli, session, service, body, hosts)
}
