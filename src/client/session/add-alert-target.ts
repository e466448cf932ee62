import type { ApiCallOptions } from '../../api/types.ts'
import { usageError } from '../../base/errors.ts'
import { isWebhookUrl, WEBHOOK_URL_RULE } from '../../base/net/webhook-url.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'

/** Longer than the coordinator waits for a target. */
const TEST_MS_MAX = 45_000

/** @param source where the text came from, since an error must not quote it @throws {CliError} P2P_CLI_USAGE */
export function parseTargetUrl(text: string, source = 'The URL'): string {
  const url = text.trim()
  if (/\s/.test(url)) throw usageError(`${source} must be one line without spaces`)
  if (!isWebhookUrl(url)) throw usageError(`${source} ${WEBHOOK_URL_RULE}`)
  return url
}

/** Stores a notification target and sends it a test. @returns whether the test was delivered */
export async function addAlertTarget(
  cli: CliContext,
  session: Pick<Session, 'call'>,
  body: ApiCallOptions<'POST /api/alerts/targets'>['body'],
): Promise<boolean> {
  const target = await session.call('POST /api/alerts/targets', { body })
  const { name, format, severity, host = '' } = target
  const say = (line: string): void => void cli.stderr.write(`${plain(line)}\n`)
  say(
    `The target "${name}" sends ${severity === 'error' ? 'only errors' : 'warnings and errors'}${target.project === undefined ? '' : ` of ${target.project}`} to ${host}, in the ${format} format`,
  )
  if (format === 'webhook' && body.format === undefined)
    say(
      `That format is generic JSON. For your own ntfy or Slack-compatible server, run: p2p alerts add ${name} --format FORMAT`,
    )
  const { results } = await session.call('POST /api/alerts/test', { body: { target: name }, timeoutMs: TEST_MS_MAX })
  const { sent = false, failure = 'it was not sent' } = results[0] ?? {}
  say(
    sent
      ? 'A test notification was delivered'
      : `The target is stored, but its test failed: ${failure}. To correct its URL, run: p2p alerts add ${name}`,
  )
  return sent
}
