import type { ArtifactFacts } from '../artifacts/artifact-facts.ts'
import type { DeployPlan } from '../contract/deployment.ts'

/** Warns when a stateful program gets a second instance on a node, because the instances would share one data directory. */
export function sharedDataWarning(
  artifact: Pick<ArtifactFacts, 'manifest'> | undefined,
  { service, nodes }: Pick<DeployPlan, 'service' | 'nodes'>,
): string[] {
  if (!artifact || artifact.manifest.data === 'ephemeral') return []
  const { exec = {}, container } = artifact.manifest
  if (!JSON.stringify(exec).includes('{data}') && Object.keys(container?.volumes ?? {}).length === 0) return []
  const crowded = nodes.find(({ from, to }) => to > 1 && to > from)
  if (!crowded) return []
  return [
    `${crowded.to} instances of ${service} on ${crowded.nodeId} would share one data directory, which databases usually lock. Use --per-node 1 to run at most one instance per node`,
  ]
}
