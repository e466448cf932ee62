import { NODE_MAJOR_MIN, nodejsFlaw } from '../../../base/system/node-version.ts'
import { confinementGap, type SystemTools } from '../../../runtime/index.ts'
import { type DoctorFinding, ok, problem, warning } from './finding.ts'

/**
 * @param own the Node.js of this command, as in `process.versions.node`
 * @param ofNode that of the node on this machine, if it is running. It differs after `p2p upgrade --nodejs`
 */
export function checkNodeVersion(own: string, ofNode?: string): DoctorFinding {
  if (Number.parseInt(own, 10) < NODE_MAJOR_MIN)
    return problem('Node.js', `${own} is too old`, `install Node.js ${NODE_MAJOR_MIN} or later (nodejs.org)`)

  const isSame = ofNode === undefined || ofNode === own
  const versions = isSame ? own : `${ofNode} for the node, and ${own} for this command`
  const flaw = nodejsFlaw(ofNode ?? own)
  if (!flaw) return ok('Node.js', versions)

  const install = `install Node.js ${flaw.fixedIn} or later`
  if (ofNode !== undefined)
    return warning(
      'Node.js',
      `${versions}, with known security flaws. ${flaw.detail}`,
      `${flaw.command}, or ${install} and restart the node`,
    )

  const fix = `${install} here. If p2p status reports the same for the nodes, run ${flaw.command}`
  return warning('Node.js', `${own} for this command, with known security flaws. ${flaw.detail}`, fix)
}

/** Warns about unknown `P2P_` environment variables, because a misspelt secret would be silently ignored. */
export function checkEnvironment(
  environment: Readonly<Record<string, string | undefined>>,
  known: readonly string[],
): DoctorFinding {
  const unknown = Object.keys(environment).filter((name) => name.startsWith('P2P_') && !known.includes(name))
  if (unknown.length === 0) return ok('Environment', 'no unknown P2P_ variables')
  return warning('Environment', `${unknown.join(', ')} has no effect`, `supported variables: ${known.join(', ')}`)
}

/** Checks whether this machine can enforce service permissions, assuming that the node runs on this Node.js. */
export function checkConfinement(platform: NodeJS.Platform, tools: SystemTools): DoctorFinding[] {
  const check = 'Permissions'
  const ofServices = confinementGap('process', tools, platform)
  const ofPrograms = confinementGap('exec', tools, platform)
  if (!ofServices || !ofPrograms) {
    return [
      ok(
        check,
        'enforced by bubblewrap. A program sees only system directories, its installation, its folder, its data and its grants',
      ),
    ]
  }
  const cause = tools.sandboxFailure ? `, because ${tools.sandboxFailure.reason}` : ''
  return [
    warning(
      check,
      `services are not sandboxed${cause}: ${ofServices.gap}.\nFor programs and commands, ${ofPrograms.gap}`,
      ofServices.remedy,
    ),
  ]
}
