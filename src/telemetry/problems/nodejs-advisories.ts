import type { Member } from '../../base/cluster/member.ts'
import { nodejsFlaw } from '../../base/system/node-version.ts'
import { firstNames } from '../../base/text/first-names.ts'
import type { Finding } from '../contract/problem.ts'

const NAMES_SHOWN_MAX = 5

/** Reports each running version of Node.js that has a known flaw. It is informational, because a distribution may have patched that version. */
export function nodejsAdvisories(members: readonly Member[]): Finding[] {
  const alive = members.filter(({ status }) => status === 'alive').map(({ record }) => record)

  return [...Map.groupBy(alive, ({ nodejs }) => nodejs)].flatMap(([version, records]): Finding[] => {
    const flaw = version === undefined ? undefined : nodejsFlaw(version)
    if (!flaw) return []

    const names = records.map(({ nodeId }) => nodeId).sort()
    const subject = `${firstNames(names, NAMES_SHOWN_MAX)} ${names.length === 1 ? 'runs' : 'run'}`
    return [
      {
        id: `nodejs/${version}`,
        cause: 'nodejs-advisory',
        severity: 'info',
        title: `${subject} Node.js ${version}, which has known security flaws`,
        detail: flaw.detail,
        remedy: `Move the nodes to the newest release: ${flaw.command}`,
      },
    ]
  })
}
