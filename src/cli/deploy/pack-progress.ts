import type { CliContext } from '../context.ts'
import { createLiveText } from '../output/live-text.ts'
import { progressBar } from '../output/progress-bar.ts'

const BAR_WIDTH = 24

/** Shows the progress of packing as a bar on a terminal, or otherwise as one line per 25 %. The bar disappears when packing is complete. */
export function packProgress(cli: CliContext): (fraction: number) => void {
  const live = cli.stderr.isTTY && cli.environment.TERM !== 'dumb' ? createLiveText(cli.stderr) : undefined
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
