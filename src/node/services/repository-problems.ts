import { MINUTE_MS } from '../../base/time.ts'
import { APPROVER_TEXTS, awaitsChecks } from '../../pushes/contract/push-text.ts'
import { commitText } from '../../deploy/contract/source.ts'
import type { ClusterRepositories } from '../../pushes/coordinator/repositories/cluster-repositories.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'

/** A forge that misses a poll or two raises no alert. */
const OUTAGE_MS = MINUTE_MS

/** Lists why a project does not run the head of its branch, and the warnings of its last push. IDs start with `repository/PROJECT`. */
export function repositoryProblems(repositories: ClusterRepositories, nowMs: number): Finding[] {
  return repositories.conditions().flatMap(({ name, failure, push, replacedBy, isSandboxUnconfirmed }) => {
    const found: Omit<Finding, 'cause'>[] = []
    const id = `repository/${name}`
    if (failure && nowMs - failure.sinceMs >= OUTAGE_MS) {
      const title = `The repository of ${name} is unreachable`
      found.push({ id, severity: 'error', title, detail: failure.message, sinceMs: failure.sinceMs })
    }
    if (replacedBy !== undefined) {
      const remedy = `Push a change, or deploy the branch as it is: p2p repos deploy ${name}`
      found.push({
        id: `${id}/replaced`,
        severity: 'info',
        title: `${name} differs from its branch`,
        detail: replacedBy,
        remedy,
      })
    }
    if (isSandboxUnconfirmed) {
      found.push({
        id: `${id}/sandbox`,
        severity: 'info',
        title: `Pushes of ${name} may run without a sandbox, which no admin has confirmed`,
        detail: "The upgrade has kept them working. On a node without a sandbox, a commit can read that node's keys.",
        remedy:
          'Install bubblewrap on every node, and repeat p2p repos add with --require-sandbox. To accept the risk, repeat it with --without-sandbox',
      })
    }
    const subject = `The push of ${commitText(push)} to ${name}`
    const log = `Read the log: p2p repos log ${name}`
    if (push?.state === 'failed' && awaitsChecks(push)) {
      const title = `${subject} has not passed its checks`
      const remedy = `Push a fix, run the checks again, or deploy without them: p2p repos deploy ${name} --skip-checks`
      found.push({
        id: `${id}/push`,
        severity: 'warning',
        title,
        detail: push.message ?? '',
        remedy,
        sinceMs: push.atMs,
      })
    } else if (push?.state === 'failed') {
      const { approval, message: detail = '', atMs: sinceMs } = push
      const remedy = approval
        ? `Push a fix, or have ${APPROVER_TEXTS[approval.approver]} run: p2p repos approve ${name} --commit ${commitText(push)}`
        : `${log}. Push a fix, or try again: p2p repos deploy ${name}`
      const title = `${subject} ${approval ? 'needs approval' : 'failed'}`
      found.push({ id: `${id}/push`, severity: approval ? 'warning' : 'error', title, detail, remedy, sinceMs })
    }
    for (const [index, detail] of (push?.warnings ?? []).entries())
      found.push({
        id: `${id}/warning/${index}`,
        severity: 'info',
        title: `${subject} has a warning`,
        detail,
        remedy: log,
        sinceMs: push?.atMs,
      })
    return found.map((finding): Finding => ({ ...finding, cause: 'repository' }))
  })
}
