import { realpath } from 'node:fs/promises'
import { DeployError, messageOf } from '../../base/errors.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { matchingNodes } from '../service/matching-nodes.ts'
import { generatedForm } from '../../builds/languages/generated-form.ts'
import { installedRuntimePins } from '../../builds/packing/runtime-versions.ts'
import type { PackedBundle } from '../../bundles/index.ts'
import { packBundle } from '../../builds/packing/pack-bundle.ts'
import { packSource } from '../../builds/tool/pack-source.ts'
import { findSource } from '../../builds/tool/source-files.ts'
import { allDeployments } from '../../client/session/all-services.ts'
import type { Session } from '../../client/session/connect.ts'
import { imageError, isImageError } from '../../builds/registry/image-reference.ts'
import { SpecError } from '../service/spec-keys.ts'
import { type BuildSettings, buildSecretNames } from './build-key.ts'
import { expectedVariables } from '../../builds/tool/expected-variables.ts'
import { appEntry } from '../../builds/detect/app-entry.ts'

interface BuiltService {
  /** Absent for a dry run. */
  session: Session | undefined
  folder: string
  build: BuildSettings
  /** The names of its variables. */
  variables: readonly string[]
  /** Their values, as the file has them. */
  values?: readonly string[]
  labels: Readonly<Record<string, string>>
  /** The project's services with the same folder, which share their form because they may share files. */
  siblings: readonly string[]
  /** The absolute paths that the project's services exclude with "files". */
  excluded?: readonly string[]
  /** Set if the rest of the repository is not the caller's to upload. */
  omitsRepository?: boolean
}

/**
 * Packs the source of a service with `build`. A new service in Python, Ruby, PHP, Go or Java gets a generated Dockerfile if its nodes have an
 * engine. See docs/adr/0059-generated-dockerfiles.md.
 * @throws {DeployError} with the reason `container`, if a dry run would have to ask for the nodes
 */
export async function packForBuild(
  service: BuiltService,
  output: string,
  options: Parameters<typeof packSource>[2],
): Promise<PackedBundle> {
  const { folder, build } = service
  const variables = [...new Set([...service.variables, ...Object.keys(build.env ?? {})])].sort()
  const release = (await options.releaseCommandOf?.(options.name)) ?? undefined
  const settings = { ...build, release, variables, secrets: buildSecretNames(build), nodeDeclaresArguments: true }
  const form = await generatedForm(folder, options.project, { ...settings, reserved: options.reserved })
  const complete = async (packed: PackedBundle, notes: string[], isGenerated = false): Promise<PackedBundle> => {
    const result = { ...packed, notes: [...notes, ...(packed.notes ?? [])] }
    // The app's own Dockerfile declares what it reads.
    if (!packed.build || (packed.build.image && !isGenerated)) return result

    const { command, listens } = options.project
    const expects = expectedVariables(await findSource(await realpath(folder)), build)
    const entry = (listens || command === undefined) && appEntry(folder, command)
    const pins = isGenerated ? [] : installedRuntimePins(folder)
    return {
      ...result,
      build: {
        ...packed.build,
        reads: ['*'],
        ...(expects.length > 0 && { expects }),
        ...(entry && { entry }),
        ...(pins.length > 0 && { pins }),
      },
    }
  }
  const withoutImage = async (note?: string): Promise<PackedBundle> => {
    if (build.packages?.length) {
      const cause =
        note ?? `${options.name} has none. Install the packages in a Dockerfile of your own, or on the nodes`
      throw new SpecError('build', `"build.packages" is for a generated Dockerfile. ${cause}`)
    }
    const { project } = options
    if (build.dockerfile === false && project.manifest['container'])
      throw new SpecError(
        'build',
        `"build.dockerfile" is false, so "container" needs an app in Python, Ruby, PHP, Go or Java, and no "image" or "build". Remove one of the two`,
      )
    const manifest = { ...project.manifest, ...(build.dockerfile === false && { container: false }) }
    const { omitsRepository, excluded, values } = service
    const sourceOptions = { ...options, omitsRepository, excluded, values, project: { ...project, manifest } }
    return complete(await packSource(folder, output, sourceOptions, settings), note === undefined ? [] : [note])
  }
  if (!form) return withoutImage()
  if (!service.session)
    throw new DeployError('P2P_BUNDLE_FOLDER_INVALID', `Its nodes decide whether ${options.name} is a container`, {
      reason: 'container',
    })
  const ofNode = `${options.name} uses the nodes' own ${form.title}, because`
  const { deployedAs, hasEngine, runtimes } = await clusterFacts(service, service.session, options.name)
  const isSettled = form.isRequested || deployedAs === 'container'
  if (form.obstacle !== undefined) {
    if (!isSettled) return withoutImage(`${ofNode} it has ${form.obstacle}`)
    throw new SpecError(
      'build',
      `${options.name} is a container, so it cannot have ${form.obstacle}. Remove that, or set "container: false"`,
    )
  }
  if (!isSettled && deployedAs === 'program')
    return withoutImage(`${ofNode} its folder is deployed that way. For a generated Dockerfile, set "container: {}"`)
  if (!isSettled && !hasEngine) return withoutImage(`${ofNode} they have no container engine`)
  const { project, notes } = await form.generate()
  const chosen = `${options.name} is a container with a generated Dockerfile for ${form.title} (to edit it, run p2p init --dockerfile). Files outside its volumes are reset at each restart`
  try {
    return await complete(await packBundle(folder, output, { ...options, project }), [chosen, ...notes], true)
  } catch (error) {
    if (!isImageError(error)) throw error
    if (!isSettled && error.details['isUnreachable'] && runtimes.includes(form.language))
      return withoutImage(`Warning: ${ofNode} its image is unavailable. ${messageOf(error)}`)
    const versions = notes.filter((note) => note.startsWith('Using '))
    const image = String(error.details['image'])
    for (const note of error.details['isMissing'] ? versions : []) {
      const [, title, version, files] = /^Using (\S+) (\S+), chosen from (.+?)(?:\. |$)/.exec(note) ?? []
      if (version && image.split(/jdk|[:-]/).includes(version))
        throw imageError(`${title} ${version} has no official image (${image}). Choose another version in ${files}`)
    }
    throw imageError([messageOf(error), ...versions].join('. '))
  }
}

async function clusterFacts({ labels, build, siblings }: BuiltService, session: Session, name: string) {
  const { nodes } = await session.call('GET /cluster/nodes')
  const deployments = await allDeployments(session)
  const deployed = [name, ...siblings].flatMap(
    (each) => deployments.find(({ deployment }) => deployment.service === each) ?? [],
  )[0]?.deployment
  const { artifacts = [] } = deployed ? await session.call('GET /api/artifacts') : {}
  const artifact = artifacts.find(({ digest }) => digest === deployed?.artifact)
  const isContainer = artifact ? artifact.container !== undefined : ENGINE_LABEL in (deployed?.placement.labels ?? {})
  const hasEngine = [labels, build.label ?? labels].every((each) =>
    matchingNodes(nodes, each).some(({ metadata }) => ENGINE_LABEL in metadata.labels),
  )
  return {
    deployedAs: deployed && (isContainer ? 'container' : 'program'),
    hasEngine,
    runtimes: matchingNodes(nodes, labels).flatMap(({ metadata }) => Object.keys(metadata.runtimes ?? {})),
  }
}
