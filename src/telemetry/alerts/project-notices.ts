import { type Audience, seenBy } from '../contract/audience.ts'
import type { AlertNotice, EffectChange } from './alert.ts'
import { type ActiveSilence, silencesOf } from './silence.ts'

/** Returns the notices for a project's targets. A shared alert fires when it begins to affect the project, and is resolved when that ends. */
export function noticesFor(
  audience: Audience,
  notices: readonly AlertNotice[],
  changes: readonly EffectChange[],
  silences: readonly ActiveSilence[],
): AlertNotice[] {
  const changed = changes.flatMap(({ alert, before }): AlertNotice[] => {
    const was = seenBy(audience, alert, before)
    const is = seenBy(audience, alert, alert.effects)
    if (was && !is) return [{ type: 'resolved', alert: was }]
    return is && !was && silencesOf(alert, silences).length === 0 ? [{ type: 'fired', alert: is }] : []
  })
  const others = notices.flatMap(({ type, alert }) => {
    const seen = seenBy(audience, alert, alert.effects)
    return seen && !changed.some((notice) => notice.alert.id === alert.id) ? { type, alert: seen } : []
  })
  return audience.hide([...changed, ...others])
}
