import type { DeploymentFeature, ObservedService, StatusPart } from '../../deploy/coordinator/deployment-features.ts'
import type { PlacementStatus } from '../../deploy/coordinator/reconciler.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'
import type { PackedService } from '../engines/engine.ts'
import { dataSource } from '../plan/data-source.ts'
import { copiesRemarks } from './copies-checks.ts'
import { collationWarnings, databaseRefusals, dataProblem as problemOfData, missingServer } from './database-checks.ts'
import { replicationStatus } from './replication-status.ts'
import { hasActivity, isDatabase } from '../engines/recognition.ts'

/** Checks the deployments of databases, and adds their copies to their status. */
export const databaseDeployments: DeploymentFeature = {
  isDatabase,
  dataProblem: (change) => problemOfData(change.deployment, change, change.artifactBefore),
  check(change, isDataRefused) {
    const { deployment, plan, placed, nodes, artifact, artifactBefore } = change
    const copies = copiesRemarks(deployment, placed, change)
    return {
      ...copies,
      notes: [...(copies.notes ?? []), ...singleCopyNotes(deployment, artifact)],
      invalid: [...databaseRefusals(deployment, artifact), ...missingServer(deployment, plan, nodes, !isDataRefused)],
      warnings: [...copies.warnings, ...collationWarnings(deployment, change, artifactBefore, artifact)],
    }
  },
  status(service): StatusPart {
    const replication = replicationStatus(service.plan, service.reportOf, service.isOnline, service.bestSourceText)
    const { problem } = replication ?? {}
    return {
      fields: { replication, hasActivity: hasActivity(service.artifact) || undefined },
      placement: withStandbys(service),
      outages: problem?.kind.startsWith('no-') ? [`${problem.text}. ${problem.remedy}`] : [],
    }
  },
}

/** The cluster can give copies only to a database that it manages. One that runs from an image of the user's, as in a Compose file, has one. */
function singleCopyNotes(deployment: Deployment, artifact: PackedService | undefined): string[] {
  const { service, project, database, job } = deployment
  if (project === undefined || database || job || isPreview(deployment) || !artifact || !isDatabase(artifact)) return []
  return [
    `${service} is a database with one copy, so it is down while its machine is. If that machine is lost, only what is in a backup survives. To get copies, declare it with "database" in p2p.yaml`,
  ]
}

/** As long as an online standby has the data, the service does not depend on the primary's node. */
function withStandbys({ placement, plan, reports }: ObservedService): PlacementStatus {
  const { wanted, dataProblem } = placement
  if (!dataProblem) return placement
  const source = dataSource(plan, { reports, isGivenUp: () => false, backupMs: undefined })
  if (source.kind === 'backup' || source.kind === 'none') return placement
  return source.kind === 'undecided' && source.online.length === 0 ? placement : { wanted, problems: [] }
}
