import { codeOf, messageOf } from '../../../base/errors.ts'
import { parseDefaultDomain } from '../../../base/net/default-host.ts'
import type { CliContext } from '../../../client/context.ts'
import { askText } from '../../../client/confirm.ts'
import type { Session } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'
import { askOptional } from './ask-optional.ts'

/**
 * Sets the default domain, or asks for one. Never rejects, because the cluster is ready by now; the summary lists a missing domain.
 * @param given the value of `--domain`
 */
export async function setUpDomain(
  cli: CliContext,
  cluster: Pick<Session, 'call'>,
  given: string | undefined,
  mayAsk: boolean,
): Promise<void> {
  const ask = () => askText(cli, 'Domain for new projects, such as apps.example (press Enter to skip): ')
  try {
    const domain = given ?? (mayAsk && cli.input.isTTY ? await askOptional(cli, ask, parseDefaultDomain) : undefined)
    if (domain !== undefined) await cluster.call('PUT /api/default-domain', { body: { domain } })
  } catch (error) {
    if (codeOf(error) !== 'P2P_CLI_CANCELLED')
      cli.stderr.write(`The default domain was not set: ${plain(messageOf(error))}\n`)
  }
}
