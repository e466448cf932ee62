import type { ComparisonRow } from './comparison.ts'
import type { HostRoute } from './host-steps.ts'
import { type ClientRules, clientRulesText } from '../../base/net/client-rules.ts'
import type { ChangeEffect } from './undo-verdict.ts'

/** Compares the hosts of two states of a project. */
export function compareHosts(current: readonly HostRoute[], next: readonly HostRoute[]): ComparisonRow[] {
  const rows: ComparisonRow[] = []
  for (const host of new Set([...current, ...next].map((route) => route.host))) {
    const before = current.find((route) => route.host === host)
    const after = next.find((route) => route.host === host)
    const row: ComparisonRow = {
      kind: 'host',
      subject: `Host ${host}`,
      current: before && routeText(before),
      after: after && routeText(after),
    }
    if (!after) row.takesBack = `${host} no longer reaches a service`
    else if (before?.login && !after.login) row.takesBack = `${host} no longer asks visitors to sign in`
    else if (losesRules(before?.fileRules, after.fileRules))
      row.takesBack = `${host} loses a rate limit or denied address that its file has set`

    if (row.current !== row.after) rows.push(row)
  }
  return rows
}

/** Returns the effect of closing a host to some or all of its visitors. The first such host stands for all. */
export function hostEffects(current: readonly HostRoute[], next: readonly HostRoute[]): ChangeEffect[] {
  for (const { host, login, fileRules } of current) {
    const after = next.find((route) => route.host === host)
    if (!after) return [{ kind: 'withdraws-access', text: `removes the host ${host}` }]

    const isRestricted = (after.login && after.login !== login) || losesRules(after.fileRules, fileRules)
    if (isRestricted) return [{ kind: 'withdraws-access', text: `restricts who may visit ${host}` }]
  }
  return []
}

function losesRules(before: ClientRules = {}, after: ClientRules = {}): boolean {
  if (before.rateLimit !== undefined && after.rateLimit === undefined) return true
  return before.deny?.some((range) => !after.deny?.includes(range)) ?? false
}

function routeText({ service, login, sticky, stripPrefix, fileRules }: HostRoute): string {
  const parts = [service]
  if (login) parts.push(`sign-in as ${login}`)
  if (sticky) parts.push('sticky sessions')
  if (stripPrefix) parts.push('prefix stripped')
  const rules = clientRulesText(fileRules)
  if (rules !== undefined) parts.push(rules)
  return parts.join(', ')
}

export function takenBackFirst(rows: readonly ComparisonRow[]): ComparisonRow[] {
  return [...rows.filter(({ takesBack }) => takesBack), ...rows.filter(({ takesBack }) => !takesBack)]
}
