import { cutText } from '../../../base/text/cut-text.ts'
import type { TargetFormat } from '../../contract/alert-targets.ts'
import { partLines, partsOf } from '../../contract/problem-parts.ts'
import type { AlertMessage } from '../alert-message.ts'

interface WebhookContent {
  /** An object is sent as JSON, and a string as plain text. */
  body: object | string
  /** Parameters that the target's URL gets, unless it has them already. */
  query?: Record<string, string>
}

/**
 * These limits keep a message within ntfy's 4,096 bytes at three bytes per character, and within Discord's 4,096 characters when each is
 * escaped. Each part has its own, so that a long detail cannot displace the fix.
 */
const CHARACTERS_MAX = { title: 200, detail: 700, remedy: 600 }
const COLOURS = { error: 0xd6_33_33, warning: 0xe6_a0_1e, fine: 0x2f_9e_44 }
const NTFY_PRIORITIES = { error: '4', warning: '3', fine: '3' }

/** An alert quotes the output of services, which must not become markup or mention anybody. */
export const WEBHOOK_FORMATS: Readonly<Record<TargetFormat, (message: AlertMessage) => WebhookContent>> = {
  webhook: (message) => ({ body: message }),
  // https://docs.slack.dev/messaging/formatting-message-text
  slack(message) {
    const { title, lines } = contentOf(message)
    const text = [title, ...lines, message.url ?? []].flat().join('\n')
    const escaped = text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
    return { body: { text: escaped, mrkdwn: false, unfurl_links: false, unfurl_media: false } }
  },
  // https://docs.discord.com/developers/resources/webhook#execute-webhook
  discord(message) {
    const { title, lines, tone } = contentOf(message)
    const escaped = (text: string): string => text.replace(/[\\*_~`|<>[\]#:@-]/g, '\\$&')
    const description = [...lines.map(escaped), message.url ?? []].flat().join('\n')
    return {
      body: {
        content: escaped(title),
        ...(description !== '' && { embeds: [{ description, color: COLOURS[tone] }] }),
        allowed_mentions: { parse: [] },
      },
      // Without this, Discord also reports success for a message that it has not saved.
      query: { wait: 'true' },
    }
  },
  // https://docs.ntfy.sh/publish/. Unlike a header, a parameter can hold any character.
  ntfy(message) {
    const { title, lines, tone } = contentOf(message)
    const query = { title, priority: NTFY_PRIORITIES[tone], ...(message.url !== undefined && { click: message.url }) }
    return { body: lines.join('\n') || title, query }
  },
}

/** Recognises the hosted services by their URLs. */
export function formatOf(url: string): TargetFormat {
  const { hostname, pathname, searchParams } = new URL(url)
  // These URLs make Discord and ntfy read our own JSON.
  if (/\/webhooks\/.*\/slack$/.test(pathname) || searchParams.has('template') || searchParams.has('tpl'))
    return 'webhook'
  if (/^hooks\.slack(-gov)?\.com$/.test(hostname) && pathname.startsWith('/services/')) return 'slack'
  if (/(^|\.)discord(app)?\.com$/.test(hostname)) return 'discord'
  return hostname === 'ntfy.sh' ? 'ntfy' : 'webhook'
}

function contentOf({ type, text, alert }: AlertMessage) {
  const { severity } = alert
  const tone = type === 'resolved' || type === 'test' ? 'fine' : severity === 'error' ? 'error' : 'warning'
  const title = cutText(text.replace(/\s+/g, ' '), CHARACTERS_MAX.title)

  const { next_step: step, advice, ...facts } = partsOf(alert)
  const detail = partLines({ ...facts, next_step: '' }).join('\n')
  const remedy = partLines({ evidence: [], next_step: step, advice }).join('\n')
  const lines = [cutText(detail, CHARACTERS_MAX.detail), cutText(remedy, CHARACTERS_MAX.remedy)]
  return {
    tone,
    title: tone === 'fine' ? title : `${title} (${tone})`,
    lines: type === 'resolved' ? [] : lines.filter((line) => line !== ''),
  } as const
}
