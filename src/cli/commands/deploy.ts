import { resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import type { Host } from '../../api/types.ts'
import { CliError } from '../../base/errors.ts'
import { askGrants } from '../deploy/ask-grants.ts'
import { confirmReplacement } from '../deploy/confirm-replacement.ts'
import { confirmScaling } from '../deploy/confirm-scaling.ts'
import { deployBody, grantedOf, OMITTED_OPTIONS_HELP, withDeployment, withLocations } from '../deploy/deploy-flags.ts'
import { loginBody, loginOption } from '../deploy/host-login.ts'
import { packAndUpload, withBundle } from '../deploy/pack-and-upload.ts'
import { requestPlan } from '../deploy/request-plan.ts'
import { requireFolder } from '../deploy/service-folder.ts'
import type { CliContext } from '../context.ts'
import { type Act, collect, type FlagsOf, withChange } from '../options.ts'
import { changesAnything, planText } from '../output/plan-text.ts'
import { plain, styler } from '../output/style.ts'
import { connect, type Session } from '../session/connect.ts'
import { PREPARATION_MS_MAX } from '../session/deployment-path.ts'
import { INTERRUPTED } from '../session/follow/follow-rollout.ts'
import { followJobRun } from '../session/follow/report-job-run.ts'
import { reportRollout } from '../session/follow/report-rollout.ts'
import { hostAdvice } from '../session/host-advice.ts'

type Flags = FlagsOf<typeof deployCommand>

/** A deploy that is refused for one of these reasons can be forced with `--force`. */
const FORCEABLE: ReadonlySet<string> = new Set(['VERSION_BACKWARDS', 'INCOMPATIBLE', 'NO_PLACE', 'P2P_DEPLOY_BUSY'])

export function register(command: Command, act: Act): void {
  deployCommand(command).action(act(deploy))
}

const deployCommand = (command: Command) =>
  withDeployment(withChange(command.argument('<folder>')))
    .optionsGroup('Routing:')
    .option('--host <name>', 'route this hostname, with an optional path, to the service (repeatable)', collect)
    .addOption(loginOption())
    .addHelpText(
      'after',
      `${OMITTED_OPTIONS_HELP}
Ctrl-C stops waiting; the rollout continues. With --once, waits for the run to finish.
Exit codes: 0 deployed, 1 refused or failed, 130 interrupted; with --once, the program's exit code.

Examples:
  p2p deploy ./shop                             deploy or update a service
  p2p deploy ./shop --count 3 --label disk=ssd --grant net
  p2p deploy ./shop --strategy canary --watch 5m --reason "new prices"
  p2p deploy ./shop --secret db_password=shop/db --config shop.yaml
  p2p deploy ./shop --name shop-staging --env-file staging.env --host staging.example
  p2p deploy ./agent --every --detach
  p2p deploy ./site --host shop.example
  p2p deploy ./backup --cron "0 3 * * *" --time-zone Europe/Berlin
  p2p deploy ./shop --release 'node migrate.js'
`,
    )

/** `p2p deploy DIR` */
async function deploy(cli: CliContext, folder: string, flags: Flags): Promise<number> {
  if (flags.login !== undefined && !flags.host) {
    throw new CliError('P2P_CLI_USAGE', '--login requires --host')
  }
  const requested = await deployBody(cli, flags)
  requireFolder(cli, folder)
  const session = await connect(cli, flags)
  const bundle = await packAndUpload(cli, session, resolve(cli.workingDirectory, folder), flags)
  if (!bundle) return INTERRUPTED
  const { service, manifest } = bundle
  const body = withBundle(cli, requested, bundle, flags)
  const hosts = { ...flags, manifestLogin: manifest.web?.login }
  let found = await requestPlan(session, service, body)
  const grant = await askGrants(cli, service, found)
  if (grant) {
    body.granted = grantedOf(grant)
    found = await requestPlan(session, service, body)
  }
  const plan = withLocations(cli, flags, found)
  cli.stderr.write(planText(plan, styler(cli.stderr, cli.environment)))
  // A deploy can be refused even when the plan changes nothing.
  if (plan.refusals.length === 0 && !changesAnything(plan)) return setHosts(cli, session, service, hosts)
  if (plan.refusals.length > 0 && !flags.force) {
    const canForce = plan.refusals.every(({ code }) => FORCEABLE.has(code))
    cli.stderr.write(`Nothing was changed${canForce ? '. Use --force to deploy anyway' : ''}\n`)
    return 1
  }
  await confirmReplacement(cli, session, { service, secrets: body.secrets }, flags)
  if (body.count !== undefined && !flags.force) {
    await confirmScaling(cli, session, { service, count: body.count, flag: '--force' })
  }
  const rollout = await session.call('PUT /api/deployments/{service}', {
    params: { service },
    timeoutMs: PREPARATION_MS_MAX,
    body,
  })
  const exitCode = await reportRollout(cli, session, rollout, flags)
  if (exitCode !== 0) return exitCode
  // A job has no instances to wait for, so its rollout succeeds as soon as it is created.
  if (rollout.state === 'succeeded') return reportOnce(cli, session, service, flags)
  return setHosts(cli, session, service, hosts)
}

/** Waits for a one-off job to finish, so that build scripts can depend on the result. @returns the exit code */
async function reportOnce(cli: CliContext, session: Session, service: string, flags: Flags): Promise<number> {
  const status = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (status.deployment.job?.kind !== 'once') return 0
  if (!flags.detach) return (await followJobRun(cli, session, status, flags)).exitCode
  cli.stderr.write(`Check the result with "p2p jobs". A deploy with --after ${plain(service)} waits for this job\n`)
  return 0
}

/** Routes the `--host` names to the service. @returns the exit code */
async function setHosts(
  cli: CliContext,
  session: Session,
  service: string,
  { host: names = [], login, manifestLogin }: Flags & { manifestLogin: Flags['login'] },
): Promise<number> {
  if (names.length === 0) return 0
  const { hosts } = await session.call('GET /api/hosts')
  const set: Host[] = []
  for (const name of names) {
    // Apply the manifest's sign-in requirement only to new hosts, so that a deploy does not overwrite a setting that a user has changed.
    const isNew = !hosts.some((present) => present.host === name.toLowerCase())
    const body = { host: name, service, ...loginBody(login ?? (isNew ? manifestLogin : undefined)) }
    set.push(await session.call('PUT /api/hosts', { body }))
  }
  cli.stderr.write(await hostAdvice(session, set))
  return 0
}
