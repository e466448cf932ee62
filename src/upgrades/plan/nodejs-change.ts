import { lt, major, valid } from 'semver'
import type { NodeRecord } from '../../base/cluster/member.ts'
import { ARCHITECTURES, type Architecture } from '../../base/system/architecture.ts'
import { NODE_MAJOR_MIN, nodejsFlaw } from '../../base/system/node-version.ts'
import { INSTALLED_NODEJS } from '../contract/nodejs.ts'

/** What speaks against a change. The user can overrule `risks` with --force, but not `obstacles`. */
export interface NodejsObjections {
  obstacles: string[]
  risks: string[]
}

export function architectureOf({ platform }: NodeRecord): Architecture | undefined {
  return ARCHITECTURES.find((each) => platform === `linux-${each}`)
}

/** Says why a node cannot change its Node.js, if it cannot. */
export function reasonAgainstNodejs(record: NodeRecord): string | undefined {
  if (architectureOf(record) === undefined)
    return `runs on ${record.platform}: install Node.js on that machine, and restart the node`
  return undefined
}

/** @param requested a version, or {@link INSTALLED_NODEJS} */
export function runsNodejs({ nodejs, installedNodejs }: NodeRecord, requested: string): boolean {
  return requested === INSTALLED_NODEJS ? installedNodejs === undefined : nodejs === requested
}

/**
 * Judges what an upgrade does to the Node.js of its nodes.
 * @param requested undefined if the nodes should keep theirs
 */
export function nodejsObjections(requested: string | undefined, records: readonly NodeRecord[]): NodejsObjections {
  if (requested !== undefined && valid(requested) && major(requested) < NODE_MAJOR_MIN)
    return { obstacles: [`Node.js ${requested} is too old: choose ${NODE_MAJOR_MIN} or later`], risks: [] }

  const risks = records.flatMap(({ nodejs: from, installedNodejs = from }) => {
    const to = requested === INSTALLED_NODEJS ? installedNodejs : requested
    return from && to && valid(from) && valid(to) && from !== to ? risksOf(from, to) : []
  })
  return { obstacles: [], risks: [...new Set(risks)] }
}

function risksOf(from: string, to: string): string[] {
  const risks: string[] = []
  const flaw = nodejsFlaw(to)
  if (flaw) risks.push(`Node.js ${to} has known security flaws, which ${flaw.fixedIn} fixes`)
  else if (lt(to, from)) risks.push(`Node.js ${to} is older than ${from}`)

  if (major(to) !== major(from))
    risks.push(
      `apps with native addons for Node.js ${major(from)} do not restart on ${major(to)} until you deploy them again`,
    )
  return risks
}
