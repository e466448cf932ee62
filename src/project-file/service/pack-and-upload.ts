import { plural } from '../../base/text/plural.ts'
import { withVersion } from '../../deploy/contract/deployment.ts'
import { rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { formatBytes } from '../../base/binary/bytes.ts'
import { CliError, codeOf, messageOf, P2PError } from '../../base/errors.ts'
import { isDiskFull } from '../../base/system/system-errors.ts'
import type { ApiDeployRequest } from '../../api/types.ts'
import type { BaseBundle } from '../../bundles/contract/artifact-uploads.ts'
import type { ContainerOptions } from '../../builds/packing/pack-container.ts'
import { packBundle, packImage } from '../../builds/packing/pack-bundle.ts'
import type { PackedBundle } from '../../bundles/index.ts'
import type { Manifest } from '../../service/index.ts'
import type { CliContext } from '../../client/context.ts'
import { createTemporaryFolder } from '../../client/temporary-folder.ts'
import { canRedraw, createLiveText } from '../../client/terminal/live-text.ts'
import { progressBar } from '../../base/text/progress-bar.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { checkLocalBuild } from './check-local-build.ts'
import {
  checkOptions,
  currentDeployment,
  type PackFlags,
  releaseCommand,
  secretNames,
  staysProcess,
} from './check-options.ts'
import type { ImageNeeds } from '../images/deploy-image.ts'
import { uploadWithProgress } from './upload-with-progress.ts'
import { specOf } from './deploy-flags.ts'
import { asFlag } from '../../deploy/contract/setting-text.ts'
import { withoutListenAddress } from './variable-flags.ts'

/** A bundle that has been uploaded to the coordinator. */
export interface UploadedBundle {
  digest: string
  service: string
  version: string
  manifest: Manifest
  build?: PackedBundle['build']
}

const BAR_WIDTH = 24

/** Completes a deploy request with the bundle that it deploys. */
export function withBundle(
  cli: CliContext,
  body: ApiDeployRequest,
  { digest: artifact, manifest }: UploadedBundle,
  flags: PackFlags,
): ApiDeployRequest {
  const { exec, container, web } = manifest
  if (!body.env || !(exec ?? container) || !web) return { ...body, artifact }
  return { ...body, artifact, env: withoutListenAddress(cli, body.env, specOf(flags).env) }
}

/**
 * Packs a service's folder, or the image that `--image` names, and uploads it to the coordinator, resuming any interrupted upload.
 * @param check called before the upload, so that a deploy that it rejects stores nothing
 * @returns undefined if the user interrupted it
 * @throws {P2PError} if the folder cannot be packed, a flag does not apply or the bundle is rejected
 */
export async function packAndUpload(
  cli: CliContext,
  session: Session,
  folder: string,
  flags: PackFlags,
  check?: (service: string, manifest: Manifest) => Promise<void>,
): Promise<UploadedBundle | undefined> {
  // bin/p2p.cjs keeps V8's young generation small, which makes packing many files spend much of its time collecting garbage.
  setFlagsFromString('--semi-space-growth-factor=2')
  return packThenUpload(cli, session, async (file, signal, mayPatch) => {
    const options = {
      signal,
      baseOf: mayPatch ? (service: string) => findBase(session, service, signal) : undefined,
      onProgress: packProgress(cli),
      name: flags.name,
      hosts: flags.host,
      reserved: [
        ...(flags.envFile ?? []).map((path) => ({ path: resolve(cli.workingDirectory, path), hasVariables: true })),
        ...(flags.config === undefined ? [] : [{ path: resolve(cli.workingDirectory, flags.config) }]),
      ],
      secretsOf: (service: string) => secretNames(session, service, flags),
      releaseCommandOf: (service: string) => releaseCommand(session, service, flags),
      staysProcess: (service: string) => staysProcess(session, service, flags),
      imageOf: imageProvider({ cli, session, flags, temporary: dirname(file), signal }),
    }
    const packed = await (flags.image === undefined
      ? packBundle(folder, file, options)
      : packImage(flags.image, file, options))
    const spec = specOf(flags)
    await checkOptions(session, packed, spec, asFlag)
    const labels = async () =>
      spec.label ?? (await currentDeployment(session, packed.manifest.service))?.placement.labels ?? {}
    const settings = { folder, env: spec.env, labels, force: flags.force, isInProject: false }
    const checked = await checkLocalBuild(cli, session, packed, settings)
    // The second pass follows a rejected patch, and must not ask the user again.
    if (mayPatch) await check?.(packed.manifest.service, packed.manifest.manifest)
    return checked
  })
}

/** Asks the coordinator for the bundle that the new version can be sent as a patch of. */
export async function findBase(
  session: Session,
  service: string,
  signal: AbortSignal,
): Promise<BaseBundle | undefined> {
  try {
    const { base } = await session.call('GET /api/segments', { query: { service }, signal })
    if (!base) return undefined
    const segments = base.segments.map(({ id, file_count: fileCount, size_bytes: sizeBytes }) => ({
      id,
      fileCount,
      sizeBytes,
    }))
    return { digest: base.digest, segments }
  } catch (error) {
    if (codeOf(error) === 'P2P_RPC_ACCESS_DENIED') throw error
    // Any other problem is reported by the upload.
    return undefined
  }
}

/** Returns a function that builds or pulls an image. Its code is loaded only when a container is deployed. */
export function imageProvider(needs: ImageNeeds): ContainerOptions['imageOf'] {
  return async (container, service, folder) => {
    // Layers do not name their service, so ask whether the caller may deploy it before any are uploaded.
    // One answer serves a whole project, whose plan checks each service.
    const check = (): Promise<unknown> => findBase(needs.session, service, needs.signal)
    await (needs.shared ? (needs.shared.access ??= check()) : check())
    return (await import('../images/deploy-image.ts')).localImage(needs, container, service, folder)
  }
}

/** Packs a bundle into a temporary directory and uploads it. @returns undefined if interrupted */
export async function packThenUpload(
  cli: CliContext,
  session: Session,
  pack: (file: string, signal: AbortSignal, mayPatch: boolean) => Promise<PackedBundle>,
  {
    isStored,
    worded = (text) => text,
  }: {
    isStored?: (digest: string) => Promise<boolean>
    worded?: ((text: string) => string) | undefined
  } = {},
): Promise<UploadedBundle | undefined> {
  using temporary = createTemporaryFolder('p2p-bundle-')
  const interruption = cli.interruption()
  const { signal } = interruption
  try {
    const file = join(temporary.path, 'bundle')
    const packed = await pack(file, signal, true)
    const { manifest, patch } = packed
    const sizeBytes = patch?.bundleBytes ?? packed.sizeBytes
    const { service, version, files } = manifest
    const count = plural(files.length, 'file')
    cli.stderr.write(`Packed ${plain(withVersion(service, version))}: ${count}, ${formatBytes(sizeBytes)}\n`)
    cli.stderr.write(worded(notesOn(packed)))
    const upload = (bundle: PackedBundle) =>
      uploadWithProgress(
        cli,
        session,
        { file, digest: bundle.digest, sizeBytes: bundle.sizeBytes, signal },
        bundle.patch && 'Uploading changes',
      )
    const uploadFullBundle = async (error: unknown) => {
      // The base may have been removed or corrupted, or another coordinator may have taken over.
      if (!patch || !/^P2P_(BUNDLE|ARTIFACT)_/.test(codeOf(error) ?? '')) throw error
      cli.stderr.write(`Uploading the complete bundle, because the changes were rejected: ${plain(messageOf(error))}\n`)
      rmSync(file)
      return upload(await pack(file, signal, false))
    }
    const stored = patch?.sameAs ?? ((await isStored?.(packed.digest)) && packed.digest)
    const { digest, wasSent } = stored
      ? { digest: stored, wasSent: false }
      : await upload(packed).catch(uploadFullBundle)
    if (!wasSent) cli.stderr.write('The coordinator already has this bundle\n')
    return { digest, service, version, manifest: manifest.manifest, ...(packed.build && { build: packed.build }) }
  } catch (error) {
    if (isDiskFull(error)) {
      const message = `The disk containing ${tmpdir()} is full; nothing was deployed. Free up space, or set TMPDIR to a directory on another disk`
      throw new CliError('P2P_CLI_TOOL_FAILED', message, {}, { cause: error })
    }
    if (error instanceof P2PError) error.message = worded(error.message)
    if (!signal.aborted) throw error
    cli.stderr.write('Interrupted; nothing was deployed. Run the same command to resume the upload\n')
    return undefined
  } finally {
    interruption.dispose()
  }
}

/** Formats a bundle's warnings: settings with no effect, and excluded files. */
function notesOn({ leftOut = [], notes = [], manifest }: PackedBundle): string {
  const names = leftOut.map(plain).join(', ')
  // A virtual environment has links, and does not work elsewhere.
  const mayInclude = leftOut.some((path) => !/(^|\/)\.?venv$/.test(path))
  // A Compose service has no manifest.json.
  const remedy =
    manifest.kind === 'container' ? 'give it a mount of its own' : 'set "files": [".", "PATH"] in manifest.json'
  return [
    ...notes.map((note) => `${plain(note)}\n`),
    ...(leftOut.length === 0 ? [] : [`Excluded: ${names}${mayInclude ? `. To include a file, ${remedy}` : ''}\n`]),
  ].join('')
}

/** Shows the progress of packing as a bar on a terminal, or otherwise as one line per 25 %. The bar disappears when packing is complete. */
function packProgress(cli: CliContext): (fraction: number) => void {
  const live = canRedraw(cli) ? createLiveText(cli.stderr) : undefined
  const step = live ? 1 : 25
  let shown = 0
  return (fraction) => {
    const percent = step * Math.floor((100 * fraction) / step)
    if (percent === shown) return
    shown = percent
    if (live) live.draw(percent < 100 ? `Packing  ${progressBar(fraction, BAR_WIDTH)}  ${percent} %\n` : '')
    else if (percent < 100) cli.stderr.write(`Packing: ${percent} %\n`)
  }
}
