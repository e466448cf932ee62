import { isDeepStrictEqual } from 'node:util'
import { type ControlStore, getJson, jsonValue, put } from '../../../base/store/control-store.ts'
import { fixedPorts } from '../../../bundles/index.ts'
import type { Deployment, HistoryEntry } from '../../../deploy/contract/deployment.ts'
import type { OrchestratorArtifacts } from '../../../deploy/coordinator/orchestrator-artifacts.ts'
import { withNetwork } from '../../../deploy/coordinator/volume-checks.ts'
import { deploymentOf, type ServicePlan } from '../../../deploy/plan/index.ts'
import type { DirectoryRecord } from '../../../deploy/plan/volume-directories.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

export interface BundleNeeds {
  store: ControlStore
  artifacts: Pick<OrchestratorArtifacts, 'get'>
}

/** Early releases recorded neither the ports nor the network of a deployment, and only the manifest listed the volumes of a Compose service. */
export function portsAndNetworks(needs: BundleNeeds): Migration {
  return {
    number: 10,
    title: 'Record the ports, networks and unnamed volumes of services',
    // It reads bundles, which a restored coordinator gets only later.
    isRepeated: true,
    async apply() {
      const plans: ServicePlan[] = []
      await rewriteJson<ServicePlan>(needs.store, 'deploy/service/', (plan) => {
        plans.push({ ...plan, deployments: plan.deployments.map((each) => completed(needs, each)) })
        return plans.at(-1)
      })
      for (const plan of plans) await recordUnnamedVolumes(needs, plan)
    },
  }
}

/** The same for the deployments to which a rollback can return. */
export function networksInHistory(needs: BundleNeeds): Migration {
  const convert = (entry: HistoryEntry): HistoryEntry => ({ ...entry, deployment: completed(needs, entry.deployment) })
  return {
    number: 11,
    title: 'Record the ports and networks in the history of services',
    apply: () => rewriteJson(needs.store, 'deploy/history/', convert),
  }
}

function completed({ artifacts }: BundleNeeds, stored: Deployment): Deployment {
  const facts = artifacts.get(stored.artifact)
  const ports = stored.ports ?? fixedPorts(facts)
  const deployment = ports.length === 0 ? stored : { ...stored, ports }
  if (deployment.network !== undefined) return deployment
  if (deployment.project !== undefined) return withNetwork(deployment, undefined, facts?.manifest)

  // 3.0 and 3.1 recorded no project, but named a Compose project's network and services after it, and gave them a `node` label.
  const { service, placement } = deployment
  const network = facts?.manifest.container?.network?.name
  const isCompose = network !== undefined && placement.labels['node'] !== undefined && service.startsWith(`${network}-`)
  return isCompose ? { ...deployment, network, hasUnnamedVolumes: true } : deployment
}

/** Lets a deploy of the project adopt the volumes where they are. */
async function recordUnnamedVolumes({ store, artifacts }: BundleNeeds, plan: ServicePlan): Promise<void> {
  const { service: directory, artifact, network, project = network, hasUnnamedVolumes } = deploymentOf(plan)
  const unnamed = Object.values(artifacts.get(artifact)?.manifest.container?.volumes ?? {})
  if (!hasUnnamedVolumes || project === undefined || unnamed.length === 0) return

  const key = `deploy/directory/${directory}`
  const known = await getJson<DirectoryRecord>(store, key)
  if (isDeepStrictEqual(known?.unnamed, unnamed)) return

  const [place] = plan.data ?? []
  await put(store, key, jsonValue({ directory, project, volumes: {}, ...known, unnamed, ...(place && { place }) }))
}
