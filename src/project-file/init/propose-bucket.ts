/* Gives a bucket to an app that has an S3 client, or says how to add one if variables alone cannot connect it. */
import { defaultHost } from '../../base/net/default-host.ts'
import { BUCKET_NAME, BUCKET_REGION, GARAGE_TITLE, INSTALLED_GARAGE } from '../../base/services/buckets.ts'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { addVariables, type Draft, isSet, type Proposal } from './proposal.ts'

/** These take their endpoint from the variables of the key `s3`. */
const CLIENTS =
  /^(@aws-sdk\/client-s3|multer-s3|@payloadcms\/storage-s3|@strapi\/provider-upload-aws-s3|(aio)?boto3|django-(storages|s3-storage)|aws-sdk-s3|league\/flysystem-aws-s3-v3|github\.com\/aws\/aws-sdk-go-v2\/service\/s3)$/
/** The app has to pass an endpoint to these. */
const OTHER_CLIENTS = /^(aws-sdk|minio|fog-aws|ex_aws_s3|directus|github\.com\/(aws\/aws-sdk-go|minio\/minio-go.*))$/
/** These sign no links on their own, so their bucket needs no host. */
const WITHOUT_LINKS = /^(@aws-sdk\/client-s3|@payloadcms\/storage-s3|directus)$/
const PRESIGNERS = /^@aws-sdk\/s3-(request-presigner|presigned-post)$/
/** These would take the bucket's key for one of AWS. */
const OTHER_AWS_CLIENTS = /^(@aws-sdk\/client-(?!s3$).*|django-ses|aws-sdk-(ses|sqs|sns).*)$/

const S3_VARIABLE = /^((DJANGO|APP|STORAGE)_)?(AWS|S3)_(S3_|STORAGE_)?(?<part>\w+)$|^(?<bare>BUCKET(_NAME)?)$/
/** The values for the last parts of such variables. KEY stands for the bucket's key. */
const PARTS: readonly [RegExp, string][] = [
  [/^(UPLOADS?_|MEDIA_)?BUCKET(_NAME)?$/, '{url:KEY.name}'],
  [/^ENDPOINT(_URL)?(_S3)?$/, '{url:KEY}'],
  [/^(DEFAULT_|BUCKET_)?REGION(_NAME)?$/, '{url:KEY.region}'],
  [/^(ACCESS_)?KEY(_ID)?$/, '{url:KEY.user}'],
  [/^(SECRET(_ACCESS)?(_KEY)?|ACCESS_SECRET)$/, '{url:KEY.password}'],
  [/^FORCE_PATH_STYLE$/, 'true'],
  [/^ACL$/, 'private'],
]

export function proposeBucket(proposal: Proposal, draft: Draft, app: AppFacts): void {
  const clients = app.dependencies.filter((name) => CLIENTS.test(name) || OTHER_CLIENTS.test(name))
  if (clients.length === 0 || draft.buildsSite || draft.frontend === 'static') return

  const values = bucketVariables(app)
  const obstacle = obstacleOf(proposal, draft, app, values)
  if (obstacle !== undefined) {
    const offer = `The app depends on ${clients[0]}, but gets no bucket, because ${obstacle}. To keep uploads in the cluster, add the service "files: { bucket: private }", and give the app "s3: files"`
    proposal.summary.add(offer)
    proposal.checks.add(offer)
    return
  }

  const bucket = proposal.addBucket()
  const signsLinks =
    clients.some((name) => !WITHOUT_LINKS.test(name)) || app.dependencies.some((name) => PRESIGNERS.test(name))
  if (signsLinks) bucket.host = defaultHost(proposal.domain ?? 'example', proposal.name, bucket.key)

  draft.keys.s3 = bucket.key
  for (const [name, value] of values) addVariables(draft, { [name]: value.replace('KEY', bucket.key) })
  proposal.guesses.add(
    `The app gets the empty bucket ${bucket.key}, because it depends on ${clients[0]}. To keep a bucket elsewhere, remove that service, "s3" and the variables with {url:${bucket.key}}`,
  )
  if (clients.includes('multer-s3'))
    proposal.checks.add('the app must store the key of an upload, because its location is not always a working URL')
  proposal.checks.add(
    `the app must select its S3 storage in production, with the bucket ${BUCKET_NAME} and the region "${BUCKET_REGION}"`,
  )
}

/** Returns the bucket's lines of p2p.yaml. */
export function bucketLines({ bucket, domain }: Proposal): string[] {
  if (!bucket) return []

  const lines = [`  ${bucket.key}:`, '    bucket: private']
  if (bucket.host === undefined) return lines
  return [
    ...lines,
    '    # Browsers need a host for the links that the app signs',
    `    ${domain === undefined ? '# ' : ''}hosts: [${bucket.host}]`,
  ]
}

/** Returns the values of the variables with which the app configures its client. */
function bucketVariables({ variables, dependencies }: AppFacts): Map<string, string> {
  const names = [...variables.read]
  // These two read their variables in their own packages.
  if (dependencies.includes('league/flysystem-aws-s3-v3') && dependencies.includes('laravel/framework'))
    names.push('AWS_BUCKET')
  const isDirectus = dependencies.includes('directus')
  if (isDirectus) names.push(...['KEY', 'SECRET', 'BUCKET', 'REGION', 'ENDPOINT'].map((part) => `STORAGE_S3_${part}`))

  const values = new Map<string, string>()
  if (isDirectus) values.set('STORAGE_LOCATIONS', 's3').set('STORAGE_S3_DRIVER', 's3')
  for (const name of names) {
    const { bare = '', part = bare } = S3_VARIABLE.exec(name)?.groups ?? {}
    const [, value] = PARTS.find(([pattern]) => pattern.test(part)) ?? []
    if (value !== undefined) values.set(name, value)
  }
  return values
}

/** Returns a clause that follows "because". */
function obstacleOf(
  { nodes }: Proposal,
  draft: Draft,
  { dependencies }: AppFacts,
  values: ReadonlyMap<string, string>,
): string | undefined {
  const configured = [...values.keys(), 'AWS_ACCESS_KEY_ID'].find((name) => isSet(draft, name))
  if (configured !== undefined) return `it already has ${configured}`

  const other = dependencies.find((name) => OTHER_AWS_CLIENTS.test(name))
  if (other !== undefined) return `${other} would get the bucket's key too`

  const placeholders = [...values.values()]
  if (!placeholders.includes('{url:KEY.name}'))
    return `no variable was found for the bucket's name, which is ${BUCKET_NAME}`

  const findsEndpoint =
    placeholders.includes('{url:KEY}') ||
    (dependencies.some((name) => CLIENTS.test(name)) && !dependencies.includes('aws-sdk'))
  if (!findsEndpoint) return "no variable was found for the bucket's endpoint"

  const canRun = !nodes || nodes.hasEngine || nodes.databases?.includes(INSTALLED_GARAGE)
  return canRun ? undefined : `no node has ${GARAGE_TITLE} or a container engine`
}
