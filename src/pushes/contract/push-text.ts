/* How pushes are worded, for the coordinator, the CLI and the dashboard. */
import { nearServiceName } from '../../base/services/service-name.ts'

export const APPROVER_TEXTS = {
  member: 'an operator',
  operator: 'an operator of the whole cluster',
  admin: 'an admin',
} as const

/** Returns the state that users see. The field `state` has only the values that every release knows. */
export function pushWord(push: {
  state: string
  is_skipped?: boolean | undefined
  has_failed_trial?: boolean | undefined
  approval?: object | undefined
}): string {
  if (push.state === 'failed' && push.approval) return 'needs approval'
  if (push.has_failed_trial) return 'failed its trial'
  return push.is_skipped ? 'skipped' : push.state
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
