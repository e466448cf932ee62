import { type Child, tryChild } from './child-process.ts'
import { isBatchFile, systemProgram } from './commands.ts'
import { openSignalPipe } from './signal-pipe.ts'

/** Emulates a process group on Windows, which has neither signals nor groups that Node.js can address. */
export interface WindowsGroup {
  /** Variables to add to the program's environment. */
  readonly env: Record<string, string>
  /** Asks the program to stop. Node.js programs receive the signal, and others Ctrl-C. Kills the program if neither can be delivered. */
  terminate(child: Child, signal: NodeJS.Signals): void
  /** Whether any Node.js process of the group is still running. */
  isAlive(): boolean
  /** Kills the program and its descendants, and releases the group. */
  kill(child: Child | undefined): void
}

const TOOL_TIMEOUT_MS = 20_000
/** Exit code of the script that sends Ctrl-C. It is not 0, which a PowerShell that ran nothing would also return. */
const CTRL_C_SENT = 7

/**
 * @param program path of the program
 * @param nodeOptions the program's own NODE_OPTIONS
 * @param isManaged whether the node stops the process over a control socket, so that it needs no signals
 * @returns undefined on other systems
 */
export async function openWindowsGroup(
  program: string,
  nodeOptions: string | undefined,
  isManaged: boolean,
): Promise<WindowsGroup | undefined> {
  if (process.platform !== 'win32') return undefined
  const mayRunNode = !isManaged && (isBatchFile(program) || /\\(node|cmd)\.exe$/i.test(program))
  const pipe = mayRunNode ? await openSignalPipe() : undefined
  const kill = (child: Child | undefined): void => {
    if (!isRunning(child)) return pipe?.close()
    // taskkill finds descendants through their parents, so nothing else may be killed first.
    void run('taskkill.exe', ['/pid', String(child.pid), '/t', '/f']).then(() => {
      child.kill('SIGKILL')
      pipe?.close()
    })
  }
  return {
    env: pipe ? { NODE_OPTIONS: `${nodeOptions ?? ''} ${pipe.nodeOption}`.trim() } : {},
    terminate(child, signal) {
      if (pipe?.hasListeners()) return pipe.send(signal)
      if (!isRunning(child)) return
      const args = ['-NoProfile', '-NonInteractive', '-Command', ctrlCScript(child.pid)]
      void run('WindowsPowerShell\\v1.0\\powershell.exe', args).then(({ error }) => {
        if (error?.code !== CTRL_C_SENT) kill(child)
      })
    },
    isAlive: () => pipe?.hasListeners() === true,
    kill,
  }
}

/** Windows reuses process IDs quickly, so the ID of a process that has exited must not be used. */
function isRunning(child: Child | undefined): child is Child & { pid: number } {
  return child?.isRunning() === true
}

function run(tool: string, args: readonly string[]): ReturnType<typeof tryChild> {
  return tryChild(systemProgram(tool), args, { windowsHide: true, timeout: TOOL_TIMEOUT_MS, input: '' })
}

/** Ctrl-C reaches every process of a console. Each program has a hidden console of its own, to which PowerShell attaches itself. */
function ctrlCScript(pid: number): string {
  const functions = [
    'FreeConsole()',
    'AttachConsole(uint pid)',
    'SetConsoleCtrlHandler(IntPtr handler, bool add)',
    'GenerateConsoleCtrlEvent(uint kind, uint group)',
  ].map((signature) => `[DllImport("kernel32.dll")] public static extern bool ${signature};`)
  return [
    `$k = Add-Type -Name Console -Namespace P2P -PassThru -MemberDefinition '${functions.join(' ')}'`,
    '$null = $k::FreeConsole()',
    `if ($k::AttachConsole(${pid}) -and $k::SetConsoleCtrlHandler([IntPtr]::Zero, $true) -and $k::GenerateConsoleCtrlEvent(0, 0)) { exit ${CTRL_C_SENT} }`,
    'exit 1',
  ].join('; ')
}
