import { delimiter } from 'node:path'
import { silentLogger } from '../../base/logging/log.ts'
import { EXIT_CRASHED, reportCrash } from '../../platform/os/index.ts'
import type { BuildProcess } from '../service-spec.ts'
import type { ProcessExit } from '../processes/exit-text.ts'
import { ServiceLog } from '../processes/output/service-log.ts'
import { ownNodeFiles, servicePath } from '../processes/service-path.ts'
import { type SpawnNeeds, spawnProcess } from '../processes/spawn-process.ts'
import { findCommand } from '../processes/system-tools.ts'

const PROCESSES_MAX = 4_096
/** Interval between measurements, where no control group limits the memory. */
const MEMORY_CHECK_MS = 250
/**
 * A build gets a tenth of a busy service's CPU time, so that it still finishes, and is the first victim of a memory shortage. Under autogrouping,
 * only the session's niceness counts.
 */
const IN_BACKGROUND = `{ echo 1000 >/proc/self/oom_score_adj; echo 10 >/proc/self/autogroup; ionice -c 2 -n 7 -p $$; } 2>/dev/null; exec nice -n 10 "$@"`
const IN_FOREGROUND = `{ echo 1000 >/proc/self/oom_score_adj; } 2>/dev/null; exec "$@"`

/** Runs one process of a build in the sandbox, with the network and the build's own directories. @throws the abort reason */
export async function runBuildProcess(
  needs: SpawnNeeds,
  { stateDirectory, instance }: { stateDirectory: string; instance: string },
  { command, cwd, env, path, writable, readable, memoryMb, signal, takeInput, takeOutput, isUrgent }: BuildProcess,
): Promise<ProcessExit> {
  signal.throwIfAborted()
  const [folder, ...volumes] = writable
  const child = await spawnProcess(needs, {
    instance,
    command: ['/bin/sh', '-c', isUrgent ? IN_FOREGROUND : IN_BACKGROUND, 'sh', ...command],
    cwd,
    env: { ...env, PATH: [...path, env['PATH'] ?? servicePath()].join(delimiter) },
    confinement: {
      permissions: { net: true, childProcess: true, read: [], write: [] },
      folder,
      dataDirectory: folder,
      isFolderLocked: false,
      volumes,
      stateDirectory,
      executable: '/bin/sh',
      // The service will run with this one, wherever it is installed.
      mainExecutable: findCommand('node', '/', servicePath()),
      program: readable,
      libraries: ownNodeFiles(),
    },
    limits: { memoryMb, processes: PROCESSES_MAX, isBackground: !isUrgent },
    log: new ServiceLog(needs.clock, silentLogger, { take: () => true }),
    takeInput,
    takeOutput,
  })
  let isOverLimit = false
  let isMeasuring = false
  const measure = async (): Promise<void> => {
    if (isMeasuring) return
    isMeasuring = true
    const usage = await child.usage().catch(() => undefined)
    isMeasuring = usage?.isMemoryLimited === true
    if (!usage || isMeasuring || usage.memoryBytes <= memoryMb * 2 ** 20) return
    isOverLimit = true
    child.kill()
  }
  const timer = needs.clock.every(MEMORY_CHECK_MS, () => void measure())
  const kill = (): void => child.kill()
  signal.addEventListener('abort', kill)
  if (signal.aborted) kill()
  try {
    const exit = await child.exited
    const isOwnTool = command[0] === process.execPath
    if (isOwnTool && exit.code === EXIT_CRASHED) reportCrash('tool', command.join(' '))

    signal.throwIfAborted()
    return isOverLimit ? { ...exit, ranOutOfMemory: true } : exit
  } finally {
    timer.cancel()
    signal.removeEventListener('abort', kill)
  }
}
