import { rm } from 'node:fs/promises'
import { Semaphore } from '../../base/async/semaphore.ts'
import type { StoredLayer } from '../../bundles/contract/artifact-uploads.ts'
import { gzippedLayer } from '../../bundles/index.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { transferView, uploadWithProgress } from '../service/upload-with-progress.ts'
import type { ObtainedImage } from './image-request.ts'

/** How many layers are downloaded or compressed at a time. Each stays on the disk until it is uploaded. */
const LAYERS_AHEAD_MAX = 3
/** A smaller download shows no progress. */
const PROGRESS_BYTES = 1_024 * 1_024

/** Returns a function that uploads one of the image's layers. Uploads take turns, and only the layer whose turn it is shows its progress. */
export function layerSender(
  { cli, session, signal }: { cli: CliContext; session: Session; signal: AbortSignal },
  image: ObtainedImage,
): (diffId: string) => Promise<StoredLayer> {
  const { diffIds } = image.facts
  const ahead = new Semaphore(LAYERS_AHEAD_MAX)
  const turns = new Semaphore(1)
  const send = async (diffId: string): Promise<StoredLayer> => {
    const index = diffIds.indexOf(diffId)
    const title = `layer ${index + 1} of ${diffIds.length}`
    let hasTurn = false
    let view: ReturnType<typeof transferView> | undefined
    let shownBytes = 0
    const onProgress = (receivedBytes: number, sizeBytes: number): void => {
      const isDue = receivedBytes - shownBytes >= PROGRESS_BYTES || (view && receivedBytes === sizeBytes)
      if (!hasTurn || !isDue) return
      shownBytes = receivedBytes
      view ??= transferView(cli, sizeBytes, `Downloading ${title}`)
      view.progress(receivedBytes)
    }
    const preparing = image
      .layerFile(index, signal, onProgress)
      .then(async (original) => ({ original, ...(await gzippedLayer(original, signal)) }))
    // Its error is thrown when the layer has its turn.
    preparing.catch(() => {})
    return turns.run(async () => {
      hasTurn = true
      const { original, file, digest, sizeBytes } = await preparing
      await uploadWithProgress(cli, session, { file, digest, sizeBytes, diffId, signal }, `Uploading ${title}`)
      for (const path of [original, file]) await rm(path, { force: true })
      return { diffId, digest, sizeBytes }
    })
  }
  return (diffId) => ahead.run(() => send(diffId), signal)
}
