import { PassThrough, type Readable } from 'node:stream'
import { silentLogger } from '../../base/logging/log.ts'
import { isWatched, programSource, type RunWatch } from '../writes/write-watch.ts'
import type { DriverNeeds, DriverOptions } from './driver-needs.ts'
import type { ProcessTable } from '../processes/process-table.ts'
import { readLines } from '../processes/output/output-lines.ts'
import { type Advice, ServiceLog } from '../processes/output/service-log.ts'
import { type SpawnedProcess, spawnProcess } from '../processes/spawn-process.ts'
import { ProgramEnvironment } from './program-environment.ts'
import type { ExecResult, ExecRequest, RunSpec } from './instance-run.ts'

/**
 * Runs a command to completion with a service's directory, settings, secrets and permissions.
 * @param id separate from the instance's ID, so that the command is not killed with the instance
 * @param spawn starts the process
 * @throws {RpcError} P2P_SERVICE_START_FAILED if the command cannot be run; the abort reason
 */
export async function execCommand(
  driverNeeds: DriverNeeds & { processes: ProcessTable },
  { stateDirectory }: DriverOptions,
  { order, id, spawn = spawnProcess }: { order: RunSpec; id: string; spawn?: typeof spawnProcess },
  request: ExecRequest,
): Promise<ExecResult> {
  const { files, processes } = driverNeeds
  const { command, args, env, isRelease, ports, signal, takeInput, takeSignals } = request
  if (isRelease) await driverNeeds.writes?.requireSpace(order.spec, 'change')

  const needs = await processes.needs()
  const setting = await ProgramEnvironment.prepare(files, stateDirectory, order, ports, { command: id })
  let writes: RunWatch | undefined
  try {
    await setting.fillScratch()
    const { spec } = order
    if (isRelease && isWatched(spec))
      writes = await driverNeeds.writes?.watch({ id, spec, isRelease }, programSource(spec, setting.written))

    signal.throwIfAborted()
    const { log, take } = commandOutput(driverNeeds, spec.name, request)
    const program = setting.beside(command, isRelease ? setting.releaseCommandArguments(args) : args)
    const own = { ...program, env: { ...program.env, ...env } }
    const takeOutput = isRelease ? take : request.takeOutput
    const child: SpawnedProcess = await spawn(needs, {
      ...own,
      instance: id,
      log,
      mask: request.mask,
      takeOutput:
        takeOutput &&
        ((stdout, stderr) =>
          takeOutput(
            stdout,
            needs.tools.bwrap
              ? withAdvice(stderr, (line) => child.adviceFor(line) ?? setting.folderAdvice(line))
              : stderr,
          )),
      takeInput,
    })
    takeSignals?.((sent) => child.terminate(sent))
    const onAbort = (): void => child.kill()
    signal.addEventListener('abort', onAbort, { once: true })
    if (signal.aborted) child.kill()
    const exit = await child.exited.finally(() => signal.removeEventListener('abort', onAbort))
    signal.throwIfAborted()
    return { exit, tail: log.tail }
  } finally {
    await writes?.ended()
    await setting.remove()
  }
}

/** How much of the end of a command's error output is searched for a hidden path. */
const ADVISED_CHARACTERS = 2_048

/** Passes error output on, and appends advice if its last lines call for it. */
function withAdvice(stderr: Readable, advice: Advice): Readable {
  const advised = new PassThrough()
  let last = ''
  stderr.pipe(advised, { end: false })
  stderr.on('data', (chunk: Buffer) => {
    last = (last + chunk.subarray(-ADVISED_CHARACTERS).toString()).slice(-ADVISED_CHARACTERS)
  })
  stderr.once('close', () => {
    const text = last.split('\n').map(advice).findLast(Boolean)
    advised.end(text && `${last.endsWith('\n') ? '' : '\n'}p2p: ${text}\n`)
  })
  advised.once('close', () => stderr.destroy())
  return advised
}

/** Returns the log that keeps a command's last lines, and a function that passes its output on. A release command also writes to the service's log. */
export function commandOutput(
  { clock, log: nodeLog, logBudget }: DriverNeeds,
  service: string,
  { isRelease, takeOutput, mask }: ExecRequest,
): { log: ServiceLog; take: (stdout: Readable, stderr: Readable) => void } {
  const log = isRelease
    ? new ServiceLog(clock, nodeLog.child(`Service.${service}`), logBudget.of(service))
    : new ServiceLog(clock, silentLogger, { take: () => true })
  const take = (stdout: Readable, stderr: Readable): void => {
    takeOutput?.(stdout, stderr)
    if (takeOutput && !isRelease) return
    const onLine: Parameters<typeof readLines>[1]['onLine'] = ({ level, message, fields }) =>
      log.write(level, message, { ...fields, ...(isRelease && { phase: 'release' }) })
    readLines(stdout, { clock, level: 'INFO', onLine, mask })
    readLines(stderr, { clock, level: 'WARNING', onLine, mask })
  }
  return { log, take }
}
