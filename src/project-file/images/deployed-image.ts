import { parseImageConfig } from '../../bundles/index.ts'
import { parseImageReference, withoutVariant } from '../../builds/registry/image-reference.ts'
import type { DeployedImage } from './image-request.ts'

export type DeployedImages = readonly { service: string; name: string; config: string }[]

/** Finds what a name means to a service: its own image, or else that of another service of its project. */
export function findDeployedImage(
  images: DeployedImages,
  wanted: { service: string; name: string; platform: string },
): DeployedImage | undefined {
  const found = images
    .filter(({ name }) => canonical(name) === canonical(wanted.name))
    .map(({ service, config }) => ({ service, config, facts: parseImageConfig(config) }))
    .filter(({ facts }) => facts.platform === withoutVariant(wanted.platform))
  return found.find(({ service }) => service === wanted.service) ?? found[0]
}

function canonical(name: string): string {
  try {
    const { host, repository, version } = parseImageReference(name)
    return `${host}/${repository} ${version}`
  } catch {
    // An engine may know a name that no registry would.
    return name
  }
}
