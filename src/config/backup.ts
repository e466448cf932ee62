import { z } from 'zod'
import { isNodeId } from '../base/cluster/identity.ts'
import { isLoopback } from '../base/net/is-loopback.ts'
import { percentDecode } from '../base/text/percent-decode.ts'
import { parseDuration } from './duration.ts'
import { PATH } from './path.ts'

/** A location in an S3 bucket, parsed from `s3://BUCKET/FOLDER?endpoint=URL&region=NAME&addressing=STYLE`. */
export interface S3Address {
  bucket: string
  /** No leading or trailing slash. May be empty. */
  folder: string
  /** No trailing slash. */
  endpoint: string
  region: string
  /** Whether the bucket name goes in the hostname or the path. The default depends on the endpoint. */
  addressing?: 'virtual' | 'path'
}

/** Amazon's default region. Other providers accept any region. */
const REGION = 'us-east-1'

/** @returns undefined if `text` is not a valid S3 address */
export function parseS3Address(text: string): S3Address | undefined {
  const address = readS3Address(text)
  return typeof address === 'string' ? undefined : address
}

/** @returns the address, or an error message */
function readS3Address(text: string): S3Address | string {
  if (!URL.canParse(text)) return 'expected s3://BUCKET/FOLDER'
  const { protocol, hostname: bucket, port, username, pathname, searchParams } = new URL(text)
  const region = searchParams.get('region') ?? REGION
  const endpoint =
    searchParams.get('endpoint') ?? `https://s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`
  const addressing = searchParams.get('addressing')
  if (username !== '') return 'credentials are not allowed in the address; use credentials_file or credentials_secret'
  if (protocol !== 's3:' || port !== '')
    return 'expected a bucket name after s3://; to specify a server, add ?endpoint=https://HOST:PORT'
  if (![...searchParams.keys()].every((name) => ['region', 'endpoint', 'addressing'].includes(name)))
    return 'the only parameters are region, endpoint and addressing'
  if (!/^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(bucket))
    return 'a bucket name must be 3 to 63 lowercase letters, digits, dots and hyphens'
  if (!/^[a-z0-9-]{1,63}$/.test(region)) return 'a region may only contain lowercase letters, digits and hyphens'
  if (!isEndpoint(endpoint))
    return 'the endpoint must be https://HOST (or http:// for loopback), with no user name or query string'
  if (addressing !== null && addressing !== 'virtual' && addressing !== 'path')
    return 'addressing must be virtual or path'
  // An IP address has no subdomains.
  if (addressing === 'virtual' && !URL.canParse(endpoint.replace('://', `://${bucket}.`)))
    return 'addressing=virtual needs an endpoint with a hostname'
  const folder = percentDecode(pathname)?.replace(/^\/+|\/+$/g, '')
  if (folder === undefined) return 'the folder name contains a % sign, which must be written as %25'
  return { bucket, folder, endpoint: endpoint.replace(/\/+$/, ''), region, ...(addressing && { addressing }) }
}

/** HTTPS, or plain HTTP to loopback. */
function isEndpoint(text: string): boolean {
  if (!URL.canParse(text)) return false
  const { protocol, hostname, username, search } = new URL(text)
  const isHere = isLoopback(hostname)
  return username === '' && search === '' && (protocol === 'https:' || (protocol === 'http:' && isHere))
}

const PLACE = PATH.superRefine((text, context) => {
  const address = text.startsWith('s3:') ? readS3Address(text) : undefined
  if (typeof address === 'string')
    context.addIssue({ code: 'custom', params: { reason: `invalid S3 address: ${address}` } })
  if (text.startsWith('node:') && !isNodeId(text.slice('node:'.length)))
    context.addIssue({ code: 'custom', params: { reason: 'expected node:NAME, with a name from p2p nodes' } })
}).refine((text) => !/^[a-z]+:\/\//.test(text) || text.startsWith('s3:'))

/** The `backup` key: how often a coordinator backs up its vault, and where to. */
export const BACKUP_SCHEMA = z
  .strictObject({
    every: z
      .string()
      .transform((text) => parseDuration(text) ?? Number.NaN)
      .refine((ms) => ms >= 60_000 && ms <= 14 * 86_400_000),
    to: z.union([PLACE, z.array(PLACE).min(1).max(8)]).transform((places) => [places].flat()),
    keep: z.int().min(2).max(10_000).default(120),
    credentials_file: PATH.optional(),
    credentials_secret: z.string().min(1).max(128).optional(),
  })
  .optional()
