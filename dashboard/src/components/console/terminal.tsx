import { FitAddon } from '@xterm/addon-fit'
import { Terminal } from '@xterm/xterm'
import '@xterm/xterm/css/xterm.css'
import { useEffect, useRef } from 'react'
import { StyledButton } from '../confirm-button.tsx'
import { allowTerminalStyles } from './allow-styles.ts'
import { type ConsoleTarget, runCommand } from './run-command.ts'

/** A phone's keyboard lacks these. */
const KEYS = { 'Ctrl+C': '\x03', 'Ctrl+D': '\x04', Tab: '\t', Esc: '\x1b', Up: '\x1b[A' }

export interface ConsoleRun extends ConsoleTarget {
  stopping: AbortController
  onExit: (code: number) => void
  onError: (error: unknown) => void
}

/** Runs one command in a terminal, whose size is fixed when the command starts. */
export function CommandTerminal({ run }: { run: ConsoleRun }) {
  const screen = useRef<HTMLDivElement>(null)
  const opened = useRef<Terminal>(null)
  useEffect(() => {
    if (!screen.current) return undefined
    const restoreStyles = allowTerminalStyles()
    const terminal = new Terminal({
      fontFamily: getComputedStyle(screen.current).fontFamily,
      fontSize: 13,
      scrollback: 5_000,
      // Output stays text, so a link in it opens nothing.
      linkHandler: { activate: () => {} },
    })
    const fit = new FitAddon()
    terminal.loadAddon(fit)
    terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !(shiftKey && key === 'Tab'))
    terminal.open(screen.current)
    fit.fit()
    terminal.focus()
    opened.current = terminal
    const leaving = new AbortController()
    const signal = AbortSignal.any([leaving.signal, run.stopping.signal])
    runCommand(terminal, run, signal).then(
      (code) => signal.aborted || run.onExit(code),
      (error: unknown) => signal.aborted || run.onError(error),
    )
    return () => {
      leaving.abort()
      terminal.dispose()
      restoreStyles()
    }
  }, [run])
  const press = (text: string): void => {
    opened.current?.input(text)
    opened.current?.focus()
  }
  return (
    <>
      <div className="console-frame" role="group" aria-label={`Terminal of ${run.service}`}>
        <div className="console-screen" ref={screen} />
      </div>
      <div className="console-form">
        {Object.entries(KEYS).map(([label, text]) => (
          <StyledButton key={label} appearance="link" onClick={() => press(text)}>
            {label}
          </StyledButton>
        ))}
        <span className="muted">Shift+Tab leaves the terminal.</span>
      </div>
    </>
  )
}
