import { CliError } from '../../base/errors.ts'

export const DOCKER_HUB = 'docker.io'

/** The grammar of image names (OCI Distribution Specification, "Pulling manifests"). */
const HOST = /^([a-z\d]([a-z\d.-]*[a-z\d])?)(:\d{1,5})?$/i
const REPOSITORY_PART = /^[a-z\d]+(([._]|__|-+)[a-z\d]+)*$/
const TAG = /^\w[\w.-]{0,127}$/
export const DIGEST = /^sha256:[0-9a-f]{64}$/

/** Where an image is in a registry. */
export interface ImageReference {
  /** As the user wrote it. */
  name: string
  /** With its port, if the name has one. */
  host: string
  repository: string
  /** A digest, or else a tag. */
  version: string
}

/** Whether a name starts with a registry. As in Docker, the first part is a host only if it could not be a user's name. */
export function namesRegistry(name: string): boolean {
  return /^([^/]*[.:][^/]*|localhost)\//.test(name)
}

/** @throws {CliError} P2P_CLI_TOOL_FAILED if the name is invalid */
export function parseImageReference(name: string): ImageReference {
  const [, path = '', tag = 'latest', digest] = /^(.*?)(?::([^:/@]*))?(?:@(.*))?$/s.exec(name) ?? []
  const parts = path.split('/')
  const written = namesRegistry(path) ? (parts.shift() as string).toLowerCase() : DOCKER_HUB
  const host = /^(index|registry-1)\.docker\.io$/.test(written) ? DOCKER_HUB : written
  if (!HOST.test(host) || !URL.canParse(`https://${host}`)) throw pullFailed(name, `"${host}" is not a valid host`)
  if (!parts.every((part) => REPOSITORY_PART.test(part)))
    throw pullFailed(name, 'the name is invalid. Use lowercase letters, digits and separators, as in team/my-app:1.2')
  if (!TAG.test(tag)) throw pullFailed(name, 'the tag is invalid. Use letters, digits, ".", "_" and "-"')
  if (digest !== undefined && !DIGEST.test(digest))
    throw pullFailed(name, 'the digest is invalid. Write "@sha256:" followed by 64 hexadecimal digits')
  if (host === DOCKER_HUB && parts.length === 1) parts.unshift('library')
  return { name, host, repository: parts.join('/'), version: digest ?? tag }
}

/** @param problem the cause and the fix */
export function pullFailed(name: string, problem: string, details: object = {}): CliError {
  return imageError(`Cannot pull ${name}: ${problem}`, { ...details, image: name })
}

/** Creates an error that a project reports at the line of the service's `image`. */
export function imageError(message: string, details: object = {}): CliError {
  return new CliError('P2P_CLI_TOOL_FAILED', message, { ...details, key: 'image' })
}

export function isImageError(error: unknown): error is CliError {
  return error instanceof CliError && error.details['key'] === 'image'
}

export function withoutVariant(platform: string): string {
  return platform.split('/', 2).join('/')
}
