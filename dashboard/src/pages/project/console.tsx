import { Button, NativeSelect, TextInput } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { getRouteApi, useBlocker } from '@tanstack/react-router'
import { useState } from 'react'
import { messageOf } from '../../api/http.ts'
import '../../components/console/console.css'
import type { ConsoleRun } from '../../components/console/terminal.tsx'
import { Empty, ErrorMessage } from '../../components/empty.tsx'
import { Section } from '../../components/section.tsx'
import { useLazyModule } from '../../live/use-lazy-module.ts'
import { useOpenProject } from '../../live/use-open-project.ts'

const route = getRouteApi('/projects/$project/console')
const loadTerminal = () => import('../../components/console/terminal.tsx')

export function ConsoleTab() {
  const { services, isOperator } = useOpenProject()
  return (
    <div className="page">
      <Section title="Console">
        {!isOperator ? (
          <Empty title="Only operators of this project can open a console">Ask an admin for that role.</Empty>
        ) : services.length === 0 ? (
          <Empty title="No services">Deploy the project first.</Empty>
        ) : (
          <Console />
        )}
      </Section>
    </div>
  )
}

function Console() {
  const { services } = useOpenProject()
  const queries = useQueryClient()
  const [chosen, setChosen] = useState(route.useSearch().service)
  const [line, setLine] = useState('')
  const [run, setRun] = useState<ConsoleRun>()
  const [result, setResult] = useState<{ text: string; isError?: boolean }>()
  const { part, error } = useLazyModule(loadTerminal, run !== undefined)
  const isRunning = run !== undefined && result === undefined
  useBlocker({
    shouldBlockFn: () => !confirm('Leaving this page stops the command in the console. Leave anyway?'),
    disabled: !isRunning,
  })
  const service =
    services.find(({ name }) => name === chosen) ??
    services.find(
      ({ status }) => !status?.deployment.database && !status?.deployment.bucket && !status?.deployment.job,
    ) ??
    services[0]
  const isDatabase = service?.status?.deployment.database !== undefined
  const connect = (): void => {
    setResult(undefined)
    setRun({
      service: service?.name ?? '',
      line: line.trim(),
      isClient: isDatabase && line.trim() === '',
      stopping: new AbortController(),
      onExit: (code) => setResult({ text: `The command exited with code ${code}.`, isError: code !== 0 }),
      onError(cause) {
        setResult({ text: messageOf(cause), isError: true })
        // If the session has ended, this leads to the sign-in page, which says so.
        void queries.invalidateQueries({ queryKey: ['projects'] })
      },
    })
  }
  const disconnect = (): void => {
    run?.stopping.abort()
    setResult({ text: 'Disconnected, which stops the command.' })
  }
  return (
    <div className="form">
      <form
        className="console-form"
        onSubmit={(event) => {
          event.preventDefault()
          if (isRunning) disconnect()
          else connect()
        }}
      >
        <NativeSelect
          label="Service"
          data={services.map(({ name }) => name)}
          value={service?.name}
          onChange={(event) => setChosen(event.currentTarget.value)}
          disabled={isRunning}
        />
        <TextInput
          className="console-command"
          label="Command"
          placeholder={`A shell command, or empty for ${isDatabase ? "the database's client" : 'a shell'}`}
          value={line}
          onChange={(event) => setLine(event.currentTarget.value)}
          autoCapitalize="none"
          autoCorrect="off"
          spellCheck={false}
          // After "Open client", typed digits would otherwise act as shortcuts to other pages.
          autoFocus={chosen !== undefined}
          disabled={isRunning}
        />
        <Button type="submit" variant={isRunning ? 'default' : 'filled'}>
          {isRunning ? 'Disconnect' : line.trim() === '' ? 'Connect' : 'Run'}
        </Button>
      </form>
      {error !== undefined && <ErrorMessage>Failed to load the terminal. Reload the page.</ErrorMessage>}
      {result && (result.isError ? <ErrorMessage>{result.text}</ErrorMessage> : <p role="status">{result.text}</p>)}
      {run && part && <part.CommandTerminal run={run} />}
      <p className="muted">
        Like <code>p2p exec</code>, it has the service's variables, files and live data. The audit log records the
        command, but not what you type into it.
      </p>
    </div>
  )
}
