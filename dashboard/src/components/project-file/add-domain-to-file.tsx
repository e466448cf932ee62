import type { ShownProject } from '../../live/use-projects.ts'
import { FileAddition, isCompose, usualKey } from './file-addition.tsx'

/** Adds a host to the project's file. A stored file gets its draft as soon as this is rendered. */
export function AddDomainToFile(props: { project: ShownProject; host: string; service: string; onDone: () => void }) {
  const { project, host, service, onDone } = props
  const environment = isCompose(project) ? undefined : project.repository?.environment
  const lines = [
    'services:',
    `  ${usualKey(project, service)}:`,
    `    ${isCompose(project) ? 'x-p2p-hosts' : 'hosts'}:`,
    `      - ${JSON.stringify(host)} # beside its other hosts`,
  ]
  const isShared = environment !== undefined && !project.repository?.stored_file
  return (
    <FileAddition
      project={project}
      lines={isShared ? ['environments:', `  ${environment}:`, ...lines.map((line) => `    ${line}`)] : lines}
      edit={(text, { addHost, keyOf }) => addHost(text, keyOf(text, project.name, service), host, isCompose(project))}
      onDone={onDone}
      onCancel={onDone}
    />
  )
}
