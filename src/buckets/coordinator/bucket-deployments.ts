import { type DeployedBucket, publicationText, becomesPublic } from '../../base/services/buckets.ts'
import { bucketOfData, hasData } from '../../deploy/coordinator/data-directories.ts'
import type { DeploymentChange, DeploymentFeature, Remarks } from '../../deploy/coordinator/deployment-features.ts'
import { deploymentOf, type ServicePlan } from '../../deploy/plan/index.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'

/** Checks that a bucket keeps its objects, and that nobody publishes them by accident. */
export const bucketDeployments: DeploymentFeature = { dataProblem, check }

export function deployedBuckets(plans: readonly ServicePlan[]): DeployedBucket[] {
  const all = plans.map((plan) => deploymentOf(plan))
  return all.flatMap(({ service, project, bucket }) => {
    if (!bucket) return []
    const apps = all.filter((other) => project !== undefined && other.project === project && !other.bucket)
    return { service, isPublic: bucket.access === 'public', apps: apps.map((app) => app.service) }
  })
}

function dataProblem(change: DeploymentChange): string | undefined {
  const { service, bucket } = change.deployment
  const known = bucketOfData(service, change)
  if (!bucket) return known && 'its data is that of a bucket. Keep "bucket", or give the new service another name'

  if (!known) {
    const hasOtherData = change.plan && hasData(service, change)
    return hasOtherData ? 'it has data that a bucket cannot read. Give the bucket another name' : undefined
  }
  if (known.form === bucket.form) return undefined
  return known.form === 'container'
    ? 'its objects belong to a container, so it would start empty. Remove "container: false"'
    : 'its objects belong to the installed Garage, so it would start empty. Remove "image"'
}

function check(change: DeploymentChange): Remarks {
  const { deployment, plan } = change
  const { service, bucket } = deployment
  if (!bucket) return {}
  if (bucket.copies && isPreview(deployment))
    return { invalid: ['a preview has one copy of a bucket. Remove "copies"'] }

  const before = plan ? deploymentOf(plan).bucket : bucketOfData(service, change)
  if (!becomesPublic(before, bucket) || isPreview(deployment)) return {}

  const message = publicationText(service)
  return { warnings: [message], confirmations: [{ code: 'PUBLISHES_BUCKET', message }] }
}
