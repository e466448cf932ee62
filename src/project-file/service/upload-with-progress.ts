import { formatBytes } from '../../base/binary/bytes.ts'
import type { CliContext } from '../../client/context.ts'
import { canRedraw, createLiveText } from '../../client/terminal/live-text.ts'
import { progressBar } from '../../base/text/progress-bar.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { type BundleUpload, uploadBundle, type UploadResult } from '../../client/session/upload-bundle.ts'

/** Uploads a bundle or a layer and shows the progress. */
export function uploadWithProgress(
  cli: CliContext,
  session: Session,
  upload: Pick<BundleUpload, 'file' | 'digest' | 'sizeBytes' | 'diffId' | 'signal'>,
  title = 'Uploading',
): Promise<UploadResult> {
  const view = transferView(cli, upload.sizeBytes, title)
  const wallMs = (): number => cli.wallMs()
  return uploadBundle(session, { ...upload, pause: cli.pause, wallMs, onProgress: view.progress, onLost: view.lost })
}

const BAR_WIDTH = 24

/** Shows a transfer's progress as a bar on a terminal, or otherwise as one line per 25 %. */
export function transferView(
  cli: CliContext,
  sizeBytes: number,
  title: string,
): { progress: (sentBytes: number) => void; lost: (why: string) => void } {
  const textOf = (sent: number): string =>
    `${Math.floor((100 * sent) / sizeBytes)} %, ${formatBytes(sent)} of ${formatBytes(sizeBytes)}`
  if (canRedraw(cli)) {
    const live = createLiveText(cli.stderr)
    let line = ''
    return {
      progress(sent) {
        line = `${title}  ${progressBar(sent / sizeBytes, BAR_WIDTH)}  ${textOf(sent)}\n`
        live.draw(line)
      },
      lost: (why) => live.draw(`${line}${plain(why)}; retrying\n`),
    }
  }
  let quarter = 0
  return {
    progress(sent) {
      const reached = Math.floor((4 * sent) / sizeBytes)
      if (reached > quarter) cli.stderr.write(`${title}: ${textOf(sent)}\n`)
      quarter = Math.max(quarter, reached)
    },
    lost: (why) => void cli.stderr.write(`${plain(why)}; retrying\n`),
  }
}
