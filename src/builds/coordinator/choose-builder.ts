/* Which nodes can run a build, and which of them should. */
import { hash } from 'node:crypto'
import { intersects, validRange } from 'semver'
import { isOnline } from '../../base/cluster/member.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { Step } from '../../deploy/coordinator/operations/operation.ts'
import { deploymentOf, isEligible, placedInstances, type PlanNode, type ServicePlan } from '../../deploy/plan/index.ts'
import type { Build } from '../contract/build.ts'

/** The memory that a framework's build is assumed to need if `build.memory` is not set. */
const USUAL_BUILD_MB = 1_536
const PYTHON_COMMAND = /\b(python|pip)3?\b/

export function usesPython(commands: Build['commands']): boolean {
  return commands.some(({ line }) => PYTHON_COMMAND.test(line))
}

/** Returns the nodes that may run a build, including suspected ones. */
export function ableBuilders(nodes: readonly PlanNode[], labels: Record<string, string>): PlanNode[] {
  return nodes.filter((node) => isOnline(node) && isEligible(node, { placement: { labels } }))
}

/** Explains that there are no {@link ableBuilders}. */
export function noBuilderText(labels: Record<string, string>, { image }: Pick<Build, 'image'>): string {
  const wanted = Object.entries(labels).map((pair) => pair.join('='))
  const problem = `no node is available for ${image ? 'building a Dockerfile' : 'builds'}`
  if (wanted.length === 0) return `${problem}: see p2p nodes`
  return `${problem} with the labels ${wanted.join(', ')}: correct "build.label" or "label"`
}

/** Explains a pinned version that every builder is known to lack. If a version is unknown, the build finds out. */
export function unmetPinProblem(
  builders: readonly Pick<PlanNode, 'runtimes'>[],
  { pins = [] }: Pick<Build, 'pins'>,
): string | undefined {
  for (const { runtime, range, file, title } of pins) {
    const versions = [...new Set(builders.map(({ runtimes = {} }) => ownValue(runtimes, runtime) ?? '*'))]
    const mayFit = (version: string): boolean => intersects(validRange(range) ?? '*', validRange(version) ?? '*')
    if (versions.length === 0 || versions.some(mayFit)) continue

    return `${file} asks for ${title}, but the nodes that can build it have ${versions.join(' and ')}. Correct ${file}, install that version and restart the nodes, or run the app as a container on nodes with Docker`
  }
  return undefined
}

/**
 * Prefers the node with the fewest builds, then the one with the cache, then one that will run the service and has memory to spare. After
 * that come a node without data, a worker, and otherwise always the same one.
 * @param busy the node of each build that this one would have to wait for
 */
export function chooseBuilder(
  nodes: readonly PlanNode[],
  plans: readonly ServicePlan[],
  {
    labels,
    cache,
    build = {},
    cachedOn,
    runsOn = [],
  }: Pick<Step<'build'>, 'labels' | 'cache' | 'cachedOn' | 'runsOn'> & {
    build?: Partial<Pick<Build, 'memoryMb' | 'commands'>>
  },
  busy: readonly (string | undefined)[] = [],
): string | undefined {
  const withData = new Set(plans.flatMap(({ data = [] }) => data.map(({ nodeId }) => nodeId)))
  // A database uses more memory than it reserves, for its cache.
  const isRunner = (node: PlanNode): boolean =>
    runsOn.includes(node.nodeId) &&
    unreservedMb(node, plans) >= (build.memoryMb ?? USUAL_BUILD_MB) * (withData.has(node.nodeId) ? 2 : 1)
  const rank = (node: PlanNode): string =>
    [node.nodeId !== cachedOn, !isRunner(node), withData.has(node.nodeId), node.role === 'coordinator']
      .map(Number)
      .join('') + hash('sha256', JSON.stringify([cache, node.nodeId]))
  const queueOf = ({ nodeId }: PlanNode): number => busy.filter((each) => each === nodeId).length
  const matching = ableBuilders(nodes, labels)
  const isPython = usesPython(build.commands ?? [])
  const withPip = matching.filter(({ lacksPip }) => !(isPython && lacksPip))
  // If no node has pip, the build fails with the fix, unless it needs none.
  const able = withPip.length > 0 ? withPip : matching
  const alive = able.filter(({ status }) => status === 'alive')
  // A suspected node is usually only busy, so it builds if no other node can.
  return (alive.length > 0 ? alive : able).sort((a, b) => queueOf(a) - queueOf(b) || (rank(a) < rank(b) ? -1 : 1))[0]
    ?.nodeId
}

function unreservedMb({ nodeId, capacity }: PlanNode, plans: readonly ServicePlan[]): number {
  const reservedMb = (plan: ServicePlan): number =>
    placedInstances([plan])
      .filter((each) => each.nodeId === nodeId)
      .reduce((sum, { instances }) => sum + instances * deploymentOf(plan).reserve.memoryMb, 0)
  return plans.reduce((left, plan) => left - reservedMb(plan), capacity.memoryBytes / 2 ** 20)
}
