import { DeployError } from '../../base/errors.ts'
import { matchingNodes } from './matching-nodes.ts'
import type { BuildFinding, TargetNode } from '../../builds/packing/local-build.ts'
import { inspectLocalBuild, inspectSource } from '../../builds/packing/inspect-build.ts'
import type { PackedBundle } from '../../bundles/index.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'

export interface LocalBuildSettings {
  folder: string
  env: Readonly<Record<string, string | null>> | undefined
  /** Returns the labels that a node must have. */
  labels(): Promise<Readonly<Record<string, string>>>
  /** Turns a refusal into a warning. */
  force: boolean | undefined
  isInProject: boolean
}

/**
 * Checks a folder that is deployed as it was installed and built on this machine. Of a source that a node builds, only the runtimes are checked.
 * @returns the bundle, with a note for each warning
 * @throws {DeployError} P2P_BUNDLE_DEPENDENCY if the service cannot work on its nodes
 */
export async function checkLocalBuild(
  cli: CliContext,
  session: Session,
  packed: PackedBundle,
  settings: LocalBuildSettings,
): Promise<PackedBundle> {
  const { contents: files = [], native = [], notes = [], manifest } = packed
  if (packed.build ? packed.build.image : !packed.contents) return packed
  const set = Object.entries(settings.env ?? {}).filter((entry): entry is [string, string] => entry[1] !== null)
  let nodes: Promise<TargetNode[]> | undefined
  const findings = await (packed.build ? inspectSource : inspectLocalBuild)({
    folder: settings.folder,
    manifest: manifest.manifest,
    files,
    native,
    variables: Object.fromEntries(set),
    environment: cli.environment,
    nodes: () => (nodes ??= eligibleNodes(session, settings)),
  })
  const textOf = (finding: BuildFinding): string => withAdvice(finding, settings.isInProject)
  const fatal = settings.force ? [] : findings.filter(({ isFatal }) => isFatal)
  const warnings = findings.map((each) => `${each.isUsual ? '' : 'Warning: '}${textOf(each)}`)
  if (fatal.length === 0) return { ...packed, notes: [...notes, ...warnings] }
  const message = `${manifest.service} cannot work on its nodes: ${fatal.map(textOf).join('. ')}. If it does not use that code, deploy with --force`
  throw new DeployError('P2P_BUNDLE_DEPENDENCY', plain(message), { reason: 'native-platform' })
}

/** The one place that recommends building on a node. */
function withAdvice({ problem, fix, remainsWithBuild }: BuildFinding, isInProject: boolean): string {
  if (remainsWithBuild) return `${problem}. To fix that, ${fix}`
  const file = isInProject ? 'p2p.yaml' : 'a p2p.yaml (p2p init --from FOLDER)'
  return `${problem}. Set "build: true" in ${file} to install and build on a node, or ${fix}`
}

async function eligibleNodes(session: Session, settings: LocalBuildSettings): Promise<TargetNode[]> {
  const [{ nodes }, required] = await Promise.all([session.call('GET /cluster/nodes'), settings.labels()])
  return matchingNodes(nodes, required).map(({ node_id: nodeId, metadata }) => ({ ...metadata, nodeId }))
}
