import { BUCKET_COPIES, GARAGE_LABEL, GARAGE_TITLE } from '../../base/services/buckets.ts'
import { clusterObstacle } from '../../databases/coordinator/auto-copies.ts'
import { chooseForm, type ServerFormNeeds } from '../../databases/coordinator/server-form.ts'
import type { LimitChecks } from '../../deploy/coordinator/limits/limit-checks.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { rememberedLayout } from '../../deploy/plan/volume-directories.ts'
import type { BucketFormOf, BucketFormRequest } from '../contract/bucket-form.ts'
import { bucketManifest } from './bucket-manifest.ts'

interface BucketFormNeeds extends ServerFormNeeds {
  limitChecks: Pick<LimitChecks, 'wouldFit'>
  /** Returns the size of a service's last full backup. */
  dataBytesOf: (service: string) => number | undefined
}

/** Chooses a bucket's form and copies by the same rules as a database's. */
export function chooseBucketForm(
  needs: BucketFormNeeds,
  request: BucketFormRequest,
  project = '',
): ReturnType<BucketFormOf> {
  const { state, reconciler, limitChecks } = needs
  const { service, options, autoCopies } = request
  const chosen = chooseForm(needs, request, { title: GARAGE_TITLE, label: GARAGE_LABEL })
  const { form } = chosen
  const withCopies = (copies?: typeof BUCKET_COPIES): ReturnType<BucketFormOf> => ({
    ...chosen,
    manifest: bucketManifest({ access: options.access, copies, quotaMb: options.quotaMb }, form),
  })
  if (!autoCopies) return withCopies(options.copies)

  const plan = state.plan(service)
  const copies = plan ? deploymentOf(plan).bucket?.copies : rememberedLayout({ service, project }, state.directories())
  if (copies) return withCopies(BUCKET_COPIES)

  const fitsLimits = limitChecks.wouldFit(project, autoCopies.services)
  const cluster = {
    plans: state.plans(),
    nodes: reconciler.planNodes(),
    fitsLimits,
    dataBytes: needs.dataBytesOf(service),
  }
  const wanted = { ...request, form, autoCopies, installedLabel: GARAGE_LABEL } as const
  const singleCopyReason = autoCopies.obstacle ?? clusterObstacle(wanted, cluster)
  return singleCopyReason === undefined ? withCopies(BUCKET_COPIES) : { ...withCopies(), singleCopyReason }
}
