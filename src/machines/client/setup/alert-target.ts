import { codeOf, messageOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { addAlertTarget, parseTargetUrl } from '../../../client/session/add-alert-target.ts'
import type { Session } from '../../../client/session/connect.ts'
import { askOptional } from './ask-optional.ts'

/** @throws {CliError} P2P_CLI_USAGE if P2P_ALERT_URL is invalid */
export function givenAlertUrl({ environment }: CliContext): string | undefined {
  return environment.P2P_ALERT_URL ? parseTargetUrl(environment.P2P_ALERT_URL, 'P2P_ALERT_URL') : undefined
}

/**
 * Adds the target in P2P_ALERT_URL, or asks for one if the cluster has none. Never rejects, because the cluster is ready by now.
 * @returns false if the user still has to add or correct a target
 */
export async function setUpAlerts(cli: CliContext, cluster: Pick<Session, 'call'>, mayAsk: boolean): Promise<boolean> {
  const ask = () => askSecret(cli, 'Slack, Discord or ntfy URL for alerts (hidden; press Enter to skip)')
  try {
    const given = givenAlertUrl(cli)
    if (given === undefined && (await cluster.call('GET /api/alerts')).targets.length > 0) return true
    const url = given ?? (mayAsk && cli.input.isTTY ? await askOptional(cli, ask, parseTargetUrl) : undefined)
    return url !== undefined && (await addAlertTarget(cli, cluster, { url }))
  } catch (error) {
    if (codeOf(error) !== 'P2P_CLI_CANCELLED') cli.stderr.write(`Alerts are not set up: ${plain(messageOf(error))}\n`)
    return false
  }
}
