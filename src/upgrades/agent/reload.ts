import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { CliError, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { NodeConfig } from '../../config/index.ts'
import { isRestartPaused, statOf } from '../../runtime/index.ts'

/*
 * A reload restarts the node process while its services continue. A signal requests it, and a file in the state directory names the process
 * and carries its response.
 */

const RELOAD_SIGNAL = 'SIGUSR2'
const POLL_MS = 100
const RELOAD_MS_MAX = 85_000

const PROCESS = z.object({ pid: z.int().min(1), startTicks: z.number() })
const STATUS = z.object({
  node: PROCESS,
  shim: PROCESS.optional(),
  /** The version of Node.js that the node process runs on. Absent if the node is below the version floor, which a reload may still replace. */
  nodejs: z.string().optional(),
  /** Why the last request was refused. `count` tells one refusal from the next. */
  refusal: z.object({ count: z.int(), reason: z.string() }).optional(),
  /** What the node process is waiting for before it exits. */
  wait: z.object({ text: z.string(), limitMs: z.number() }).optional(),
})
type Status = z.output<typeof STATUS>

export interface ReloadNeeds {
  log: Logger
  config: NodeConfig
  hasShim: boolean
  /** Returns why the node cannot restart now, if it cannot. Never rejects. */
  obstacle(): Promise<string | undefined>
  restart(): void
}

export interface ReloadStatus {
  /** Notifies {@link requestReload} that the node process waits before it exits. */
  waiting(text: string, limitMs: number): void
}

/** Makes a running node respond to {@link requestReload}. Never rejects. */
export async function acceptReloads(needs: ReloadNeeds): Promise<ReloadStatus | undefined> {
  if (process.platform !== 'linux') return undefined
  const { log, config } = needs
  const identify = async (pid: number) => ({ pid, startTicks: (await statOf(pid))?.startTicks ?? 0 })
  const status: Status = {
    node: await identify(process.pid),
    nodejs: process.versions.node,
    ...(needs.hasShim && { shim: await identify(process.ppid) }),
  }
  const save = (): void => {
    const path = statusPath(config.stateDirectory)
    try {
      writeFileSync(`${path}.new`, JSON.stringify(status), { mode: 0o600 })
      renameSync(`${path}.new`, path)
    } catch (error) {
      log.warning('Failed to record the node process; p2p service reload will not find it', {
        reason: messageOf(error),
      })
    }
  }
  const onRequest = async (): Promise<void> => {
    const reason = await needs.obstacle()
    if (reason === undefined) return needs.restart()
    log.error('Reload refused; nothing was changed', { reason })
    status.refusal = { count: (status.refusal?.count ?? 0) + 1, reason }
    save()
  }
  process.on(RELOAD_SIGNAL, () => void onRequest())
  save()

  return {
    waiting(text, limitMs) {
      status.wait = { text, limitMs }
      save()
    },
  }
}

/**
 * Reloads the node that uses this state directory, and waits until it is ready again. While restarts are paused, it waits until the process has
 * exited.
 * @throws {CliError} P2P_CLI_UNREACHABLE if no node is running or it does not come back; P2P_CLI_USAGE if the node refuses
 */
export async function requestReload(stateDirectory: string, onWait?: (text: string) => void): Promise<void> {
  const before = readStatus(stateDirectory)
  if (!before || !(await isAlive(before.node))) {
    const message = `No running node was found in ${stateDirectory}. It may still be starting, or use another state_directory. Try again, or restart it`
    throw new CliError('P2P_CLI_UNREACHABLE', message)
  }
  process.kill(before.node.pid, RELOAD_SIGNAL)
  let waitMs: number | undefined
  for (
    const untilMs = performance.now() + RELOAD_MS_MAX;
    performance.now() < untilMs + (waitMs ?? 0);
    await sleep(POLL_MS)
  ) {
    const { node, refusal, wait } = readStatus(stateDirectory) ?? before
    if (node.pid !== before.node.pid) return
    if (wait && waitMs === undefined) {
      waitMs = wait.limitMs
      onWait?.(wait.text)
    }
    if (refusal && refusal.count !== before.refusal?.count)
      throw new CliError('P2P_CLI_USAGE', `The node refused to reload, and nothing was changed: ${refusal.reason}`)
    if (before.shim && !(await isAlive(before.shim))) break
    if (isRestartPaused() && !(await isAlive(before.node))) return
  }
  throw new CliError('P2P_CLI_UNREACHABLE', 'The node did not become ready after the reload. See its log for the cause')
}

/** Returns the Node.js of the node that uses this state directory, or undefined if none is running. @throws as {@link readStatus} does */
export async function runningNodejs(stateDirectory: string): Promise<string | undefined> {
  const status = readStatus(stateDirectory)
  return status && (await isAlive(status.node)) ? status.nodejs : undefined
}

async function isAlive({ pid, startTicks }: Status['node']): Promise<boolean> {
  return (await statOf(pid))?.startTicks === startTicks
}

function statusPath(stateDirectory: string): string {
  return join(stateDirectory, 'process.json')
}

/** @throws a system error if this user may not read the state directory */
function readStatus(stateDirectory: string): Status | undefined {
  try {
    return STATUS.safeParse(tryParseJson(readFileSync(statusPath(stateDirectory), 'utf8'))).data
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}
