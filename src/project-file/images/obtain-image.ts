import { messageOf } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { EngineCommand } from './engine-command.ts'
import { builtImage, exportedImage, findInEngine, isOlderPull, pulledImage } from './engine-image.ts'
import { imageError, isImageError, namesRegistry } from '../../builds/registry/image-reference.ts'
import type { DeployedImage, ImageRequest, ObtainedImage } from './image-request.ts'
import { registryImage } from './registry-image.ts'
import { parseImageConfig } from '../../bundles/index.ts'

/**
 * Builds an image, or finds it: in the user's engine if that has it for the platform, then in the cluster, and otherwise in its registry.
 * The cluster's image comes before an older one in the engine.
 * @throws {CliError} P2P_CLI_TOOL_FAILED; {DeployError} P2P_BUNDLE_FOLDER_INVALID if the build context is not checked out
 */
export async function obtainImage(cli: CliContext, request: ImageRequest): Promise<ObtainedImage> {
  const { container, platform, pull, deployed, signal } = request
  if (container.image === undefined) return buildHere(cli, request)
  // Without a tag, `save` would export every tag of the repository.
  const name = /[:@][^/]*$/.test(container.image) ? container.image : `${container.image}:latest`
  const engine = await EngineCommand.findIfInstalled(cli, signal)
  const local = engine && (await findInEngine(engine, name, platform))
  if (deployed) {
    if (!local || local.hasPlatform === false) return keptImage(cli, name, deployed, request)
    if (await isOlderPull(engine, name, deployed.facts.created)) {
      cli.stderr.write(`Not using the older ${name} in ${engine.name}. To deploy that copy, give it another tag\n`)
      return keptImage(cli, name, deployed, request)
    }
  }
  if (!engine) return registryImage(cli, name, request)
  if (local && local.hasPlatform !== false) {
    // The engine's image has to be updated too, or the next deploy would return to it.
    if (pull) return pulledImage(cli, engine, name, request)
    try {
      return await exportedImage(cli, engine, { name, id: local.id }, request)
    } catch (error) {
      if (local.hasPlatform || !isImageError(error)) throw error
      if (deployed) return keptImage(cli, name, deployed, request)
    }
  }
  // Podman's configuration decides which registry a short name means.
  if (!namesRegistry(name) && (await engine.isPodman()) && (await engine.isRunning()))
    return pulledImage(cli, engine, name, request)
  if (local) cli.stderr.write(`Not using the ${name} in ${engine.name}, which is not for ${platform}\n`)
  try {
    return await registryImage(cli, name, request)
  } catch (error) {
    if (!isImageError(error)) throw error
    if (local && !pull) {
      // Before version 28.1, only an export shows all platforms of an image.
      return exportedImage(cli, engine, { name, id: local.id }, request).catch((other: unknown) => {
        throw isImageError(other) ? imageError(`${messageOf(other)}. ${error.message}`) : other
      })
    }
    if (!(await engine.isRunning()))
      throw imageError(
        `${error.message}. If the image is in ${engine.name} on this machine, start its engine`,
        error.details,
      )
    // The engine may have a mirror, a proxy, a CA or a login that only it knows of.
    cli.stderr.write(`${plain(error.message.split('. ')[0] ?? '')}. Trying ${engine.name} pull\n`)
    return pulledImage(cli, engine, name, request, error)
  }
}

/** The engine builds with its own base images, which must not take back an update in the cluster. */
async function buildHere(cli: CliContext, request: ImageRequest): Promise<ObtainedImage> {
  const engine = await EngineCommand.find(cli, request.signal)
  for (const { name, config } of request.bases ?? []) {
    if (!(await isOlderPull(engine, name, parseImageConfig(config).created))) continue

    cli.stderr.write(`Pulling the base images, because ${engine.name} has an older ${plain(name)} than the cluster\n`)
    return builtImage(cli, engine, { ...request, pull: true })
  }
  return builtImage(cli, engine, request)
}

/** Keeps to the image that the cluster has under this name, so that a routine deploy neither upgrades nor downgrades a database. */
function keptImage(cli: CliContext, name: string, deployed: DeployedImage, request: ImageRequest): ObtainedImage {
  const { service, config, facts } = deployed
  if (!name.includes('@'))
    cli.stderr.write(`Keeping the ${name} that ${plain(service)} is deployed with; --pull checks for a newer image\n`)
  let original: Promise<ObtainedImage> | undefined
  return {
    config,
    facts,
    // Only a coordinator that has lost a layer needs one.
    async layerFile(index, signal, onProgress) {
      const image = await (original ??= registryImage(cli, name, request))
      const at = image.facts.diffIds.indexOf(facts.diffIds[index] as string)
      if (at >= 0) return image.layerFile(at, signal, onProgress)
      throw imageError(
        `The cluster has lost a layer of ${name}, and the tag now means another image. Deploy with --pull`,
      )
    },
  }
}
