import {
  type Cleanup,
  eventually,
  type NodeProcess,
  type StartOptions,
  startNode,
} from '../../../e2e/support/node-process.ts'

const STARTING = '| Starting '

/** A node under its shim. Like systemd, this starts it again when the shim exits, as it does after a crash with nothing to keep. */
export class ShimNode {
  readonly config: string
  readonly #lives: NodeProcess[] = []
  #isOver = false

  constructor(cleanup: Cleanup, config: string, options: StartOptions) {
    this.config = config
    const stops: (() => unknown)[] = []
    const launch = (): void => {
      const life = startNode({ after: (stop) => void stops.push(stop) }, config, { ...options, isAlone: true })
      this.#lives.push(life)
      void life.exited.then((how) => how === 'SIGKILL' && !this.#isOver && launch())
    }
    launch()
    cleanup.after(async () => {
      this.#isOver = true
      for (const stop of stops) await stop()
    })
  }

  /** Returns the node's output without the shop's numbered lines and successful orders. */
  log(): string {
    return this.#output().replace(/^.*\| (line \w+ \d+|POST \S+ 200 ).*\n/gm, '')
  }

  async ready(): Promise<void> {
    const isReady = (output: string): boolean => output.lastIndexOf('Ready: ') > output.lastIndexOf(STARTING)
    await eventually(async () => isReady(this.#output()), Boolean)
  }

  /** Kills the node process, and waits until its successor has started. @returns the time of the kill */
  async kill(): Promise<number> {
    const pid = this.#pid()
    process.kill(pid, 'SIGKILL')
    const killedMs = performance.now()
    await eventually(async () => this.#pid() !== pid, Boolean)
    return killedMs
  }

  /** Resolves as soon as the current node process adopts a service, or else is ready. */
  adopting(): Promise<void> {
    const life = this.#lives.at(-1) as NodeProcess
    const pattern = new RegExp(`^[^]{${life.output().lastIndexOf(STARTING)}}[^]*?(Adopted running service|Ready: )`)
    return Promise.race([new Promise<void>((resolve) => life.whenWritten(pattern, resolve)), this.ready()])
  }

  #pid(): number {
    return Number([...this.#output().matchAll(/\| Starting .*pid=(\d+)/g)].at(-1)?.[1])
  }

  #output(): string {
    return this.#lives.map((life) => life.output()).join('')
  }
}
