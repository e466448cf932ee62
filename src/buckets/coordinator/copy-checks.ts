import { isOnline } from '../../base/cluster/member.ts'
import { BUCKET_COPIES } from '../../base/services/buckets.ts'
import { standbyNodes } from '../../databases/plan/standby-nodes.ts'
import type { DeploymentChange, DeploymentFeature } from '../../deploy/coordinator/deployment-features.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { rememberedLayout } from '../../deploy/plan/volume-directories.ts'
import { bucketCountRefusal } from '../contract/bucket-schemas.ts'
import { type BucketLayout, completeNodes } from '../contract/layout.ts'
import { bucketStatus } from './bucket-status.ts'

/** Checks what a deploy does to the copies of a bucket, and adds them to its status. */
export const bucketCopies: DeploymentFeature = {
  check(change) {
    const message = refusalOf(change)
    return message === undefined
      ? { notes: copyNotes(change), warnings: restartWarnings(change) }
      : { refusals: [{ code: 'P2P_DEPLOY_REFUSED', message }] }
  },
  status(service) {
    if (!deploymentOf(service.plan).bucket) return {}
    const bucket = bucketStatus(service)
    const { problem } = bucket
    return { fields: { bucket }, outages: problem?.kind === 'down' ? [`${problem.text}. ${problem.remedy}`] : [] }
  },
}

function refusalOf(change: DeploymentChange): string | undefined {
  const { deployment, plan } = change
  if (!deployment.bucket && plan?.bucketLayout)
    return `${deployment.service} is a bucket with copies. Give the new service another name`
  return bucketCountRefusal(deployment) ?? (layoutOf(change) ? undefined : growthObstacle(change))
}

function layoutOf({ deployment, plan, directories }: DeploymentChange): BucketLayout | undefined {
  return plan ? plan.bucketLayout : rememberedLayout(deployment, directories)
}

function restartWarnings({ deployment, plan, nodes }: DeploymentChange): string[] {
  if (!plan?.bucketLayout || deployment.processGeneration === deploymentOf(plan).processGeneration) return []

  const away = plan.nodes.find(({ nodeId }) => !isOnline(nodes.find((node) => node.nodeId === nodeId)))
  if (!away) return []
  return [
    `Requests to ${plan.service} can fail for a few seconds while it restarts, because its copy on ${away.nodeId} is offline`,
  ]
}

function growthObstacle(change: DeploymentChange): string | undefined {
  const { deployment, plan, placed } = change
  if (!deployment.bucket?.copies || (plan && deploymentOf(plan).bucket?.copies)) return undefined

  const first = placed.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
  if (first.length === 0 || standbyNodes(deployment, first, change).length >= BUCKET_COPIES - 1) return undefined
  return `${deployment.service} needs ${BUCKET_COPIES} online nodes with the same architecture that can run it. Add nodes, or set "copies: 1"`
}

function copyNotes(change: DeploymentChange): string[] {
  const { plan } = change
  const { bucket } = change.deployment
  if (bucket?.copies && !plan && layoutOf(change))
    return [`It continues with its copies on ${completeNodes(layoutOf(change)).join(', ')}`]

  const copiesBefore = plan && deploymentOf(plan).bucket?.copies
  if (!bucket || bucket.copies === copiesBefore) return []
  if (!bucket.copies) return ['Its requests pause for about 20 s, until the copy that remains has every object']

  const cost = `Once it runs, two more nodes get a copy. Each takes the size of its objects on disk, and 30 to 250 MB of memory`
  return plan ? [cost, 'Its requests pause for a few seconds while the copies connect'] : [cost]
}
