/* How pushes are worded, for the coordinator, the CLI and the dashboard. */
import { nearServiceName } from '../../base/services/service-name.ts'

export const APPROVER_TEXTS = {
  member: 'an operator',
  operator: 'an operator of the whole cluster',
  admin: 'an admin',
} as const

/** Begins the name of every commit status that a cluster sends. */
export const STATUS_PREFIX = 'p2p/'
/** The pattern that matches every check of a commit. */
export const ALL_CHECKS = '*'

const CHECKS_WORDS: Partial<Record<string, string>> = {
  pending: 'waiting for checks',
  failed: 'checks failed',
  timeout: 'checks timed out',
}

/** Whether a push is held back until its commit's checks pass. */
export function awaitsChecks(push: { checks?: string | undefined } | undefined): boolean {
  return CHECKS_WORDS[push?.checks ?? ''] !== undefined
}

/** Words the setting `checks` of a repository. */
export function checksText(patterns: readonly string[]): string {
  return patterns.includes(ALL_CHECKS) && patterns.length === 1 ? 'all' : patterns.join(', ')
}

/** Returns the state that users see. The field `state` has only the values that every release knows. */
export function pushWord(push: {
  state: string
  is_skipped?: boolean | undefined
  has_failed_trial?: boolean | undefined
  approval?: object | undefined
  checks?: string | undefined
}): string {
  if (push.state === 'failed' && push.approval) return 'needs approval'
  if (push.has_failed_trial) return 'failed its trial'
  return push.is_skipped ? 'skipped' : (CHECKS_WORDS[push.checks ?? ''] ?? push.state)
}

/** Names a project after its repository, leaving room for the keys of its services. */
export function projectNameOf(url: string): string | undefined {
  return nearServiceName(/([^/:]+?)(\.git)?\/*$/.exec(url)?.[1]?.slice(0, 40).toLowerCase() ?? '')
}

const FLAG_ADVICE: readonly [RegExp, string][] = [
  [/: ask an (operator|admin) to make this change once/g, ''],
  [/a token (that is limited to|for) the project \S+ cannot/g, 'a push cannot'],
  [/Service account push:\S+ is limited to the project \S+ so it cannot/g, 'a push cannot'],
  [/\. Ask an operator to add the host/g, '. Choose another host, or ask an operator to add this one'],
  [/, or use --force( to (take it over|replace it))?/g, ''],
  [/, and then deploy with --force/g, ''],
  [/\. If it does not use that code, deploy with --force/g, ''],
  [/\. --force would also start with empty volumes/g, ''],
  [/use --empty-volumes or give/g, 'give'],
  [/deploy with --empty-volumes/g, 'run p2p deploy --empty-volumes in a clone'],
  [/use --release-timeout, or /g, 'set '],
  [/deploy it with a longer --deadline, or /g, 'set a longer '],
  [/(Deploy with|Use) `?--pull`?/g, 'Name a new tag'],
  [/; --pull checks for a newer image/g, '; for a newer image, name a new tag'],
  [/Choose one with --platform/g, 'Choose one with "platform"'],
  [/(Deploy with|use) --platform ([\w/]+)/g, '$1 "platform: $2"'],
  [/; use `--label` to choose the node/g, ''],
  [/Add --login (\w+), or/g, 'Set "login: $1", or'],
  [/use --host, or/g, 'set "x-p2p-hosts", or'],
  [/choose a project name with --name/g, 'shorten its key'],
  [/To apply it, add --merge \S+/g, 'To apply it, connect the folder instead of the file'],
  [/\. To (update \S+ instead|deploy it as a separate \w+), use --name \S+/g, ''],
]

/** Replaces advice about the flags of `p2p deploy`, which a push does not have, with advice that a commit can follow. */
export function forPush(text: string): string {
  return FLAG_ADVICE.reduce((worded, [pattern, replacement]) => worded.replace(pattern, replacement), text)
}
