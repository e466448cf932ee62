import type { ApiDeployRequest } from '../../api/types.ts'
import { confirm } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { currentDeployment } from '../../project-file/service/check-options.ts'

/**
 * Catches a staging deploy that lacks `--name`: one that gives a service both a different host and different secrets. Prompts on a terminal;
 * scripts get a warning and continue.
 * @throws {CliError} P2P_CLI_USAGE if the user declines
 */
export async function confirmReplacement(
  cli: CliContext,
  session: Session,
  { service, secrets = {} }: { service: string } & Pick<ApiDeployRequest, 'secrets'>,
  { host: names = [], force = false }: { host?: string[]; force?: boolean },
): Promise<void> {
  if (names.length === 0 || Object.keys(secrets).length === 0) return
  const current = (await currentDeployment(session, service))?.secrets ?? {}
  const replaced = Object.keys(current).filter(
    (name) => Object.hasOwn(secrets, name) && secrets[name] !== current[name],
  )
  if (replaced.length === 0) return
  const { hosts } = await session.call('GET /api/hosts')
  const routed = hosts.filter((host) => host.service === service).map(({ host }) => host)
  if (routed.length === 0 || names.some((name) => routed.includes(name.toLowerCase()))) return
  const text = plain(
    `${service} already serves ${routed.join(', ')}, which would also get the new ${replaced.join(', ')}. For a separate environment, deploy with --name ${service}-staging.`,
  )
  if (force || !cli.input.isTTY) cli.stderr.write(`warning: ${text}\n`)
  else await confirm(cli, `${text} Replace ${plain(service)}?`, '--force')
}
