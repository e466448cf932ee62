import { Link, type LinkProps } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import { type AdvisedCommand, splitAdvice } from '../../live/split-advice.ts'
import { useCluster } from '../../live/use-live.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { RollBackButton } from '../deploy/roll-back.tsx'
import { useProjects } from '../../live/use-projects.ts'
import { ProjectControl } from '../projects/project-actions.tsx'
import { RollBackProjectButton } from '../projects/roll-back-project.tsx'
import { UndoButton } from '../projects/undo-revision.tsx'
import { DeployHeadButton } from '../repositories/push.tsx'
import { InstancesButton, StartButton } from '../services/service-control.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { KeepDataButton } from '../services/keep-data-button.tsx'

const ASK_OPERATOR = 'ask an operator'

/** The commands that always link to the same page. */
const FIXED_LINKS = {
  repos: { text: 'the list of projects', page: { to: '/' } },
  nodes: { text: 'the list of nodes', page: { to: '/nodes' } },
  coordinators: { text: 'the list of nodes', page: { to: '/nodes' } },
  gateways: { text: 'the list of gateways', page: { to: '/hosts' } },
  top: { text: 'the graphs of the services', page: { to: '/services' } },
  ca: { text: 'the certificates', page: { to: '/certificates' } },
  'alerts test': { text: 'the notification targets', page: { to: '/events', search: { view: 'alerts' } } },
} as const

/** The commands that get a link rather than a button. */
type LinkedVerb = Exclude<AdvisedCommand['verb'], 'rollback' | 'undo' | 'start' | 'repos deploy' | 'data keep'>

/** Shows a remedy with links and buttons in place of its commands. Those that need a terminal stay text. */
export function Advice({ text }: { text: string }) {
  return splitAdvice(text).map((part, index) =>
    typeof part === 'string' ? escapeInvisible(part) : <Command key={index} {...part} />,
  )
}

/** Shows a button that does what the command does, or else a link to the matching page. */
function Command({ verb, name, flags, revision }: AdvisedCommand): ReactNode {
  const isNode = useCluster(({ nodes }) => nodes.some(({ node_id: id }) => id === name))
  const projects = useProjects().data
  const takesProjectOrService = verb === 'rollback' || verb === 'history' || verb === 'start'
  const project = takesProjectOrService ? projects?.find((each) => each.name === name) : undefined
  const isProject = project !== undefined || verb === 'undo' || verb.startsWith('repos')
  const mayOperate = useMayOperate(isProject ? { project: name } : { service: name })

  if (verb === 'rollback') {
    if (project) return mayOperate ? <RollBackProjectButton project={project} appearance="link" /> : ASK_OPERATOR
    const history = link(`the history of ${name}`, servicePage(name))
    return <RollBackButton service={name} appearance="link" fallback={history} />
  }
  if (verb === 'undo') {
    if (revision === undefined) return link(`the deploys of ${name}`, deploysPage(name))
    return mayOperate ? <UndoButton project={name} revision={revision} /> : ASK_OPERATOR
  }
  if (verb === 'data keep')
    return mayOperate ? <KeepDataButton service={name} from={flags['from']} appearance="link" /> : ASK_OPERATOR
  if (verb === 'start' && project) return mayOperate ? <ProjectControl project={name} verb="Start" /> : ASK_OPERATOR
  if (verb === 'start') return mayOperate ? <StartLink service={name} nodeId={flags['node']} /> : ASK_OPERATOR
  if (verb === 'repos deploy') {
    const skipsChecks = 'skip-checks' in flags
    const text = skipsChecks ? 'Deploy anyway…' : 'Deploy again…'
    return mayOperate ? <DeployHeadButton text={text} name={name} skipsChecks={skipsChecks} /> : ASK_OPERATOR
  }

  const owner = projects?.find(({ services }) => services.includes(flags['service'] ?? ''))?.name
  return commandLink({ verb, name, flags }, { isNode, isProject, owner })
}

/** Starts a deployment, or a service on one node. */
function StartLink({ service, nodeId }: { service: string; nodeId: string | undefined }): ReactNode {
  const state = useCluster((view) => view.services.find(({ name }) => name === service))
  if (nodeId === undefined && state?.origin !== 'folder') return <StartButton service={service} appearance="link" />

  const instances = state?.instances.filter((instance) => instance.node_id === (nodeId ?? instance.node_id)) ?? []
  return <InstancesButton service={service} action="start" instances={instances} appearance="link" />
}

/** @param named what the command's name refers to, and the project of its `--service` */
function commandLink(
  { verb, name, flags }: AdvisedCommand & { verb: LinkedVerb },
  named: { isNode: boolean; isProject: boolean; owner: string | undefined },
): ReactNode {
  if (verb === 'logs') return logsLink(name, flags)
  if (verb === 'why') return whyLink(name, named.isNode)
  if (verb === 'history' && named.isProject) return link(`the deploys of ${name}`, deploysPage(name))
  if (verb === 'history' || verb === 'services') return link(name, servicePage(name))
  if (verb === 'backups run') return link(`the backups of ${name}`, { to: '/backups' })
  if (verb === 'hosts pause') return link(name, hostPage(name))
  if (verb === 'repos log' || verb === 'repos approve') return link(`the last push to ${name}`, deploysPage(name))
  if (verb === 'tasks') return link('the tasks', tasksPage(named.owner, flags))
  if (verb === 'tasks retry --all')
    return link('the tasks to retry them', tasksPage(named.owner, { state: 'dead', ...flags }))

  const { text, page } = FIXED_LINKS[verb]
  return link(text, page)
}

/** The log page's filters have the names of the flags, except that `--grep` is called `search`. */
function logsLink(service: string, { grep, ...filters }: AdvisedCommand['flags']): ReactNode {
  if (service) filters['service'] = service
  if (grep) filters['search'] = grep

  const subject = service || (filters['host'] ?? filters['node'] ?? 'the cluster')
  return link(`the log of ${subject}`, { to: '/logs', search: filters })
}

/** `p2p why` takes a node, a host, a service or no name at all. */
function whyLink(name: string, isNode: boolean): ReactNode {
  if (name === '') return link('the list of services', { to: '/services' })
  if (isNode) return link(name, { to: '/nodes/$nodeId', params: { nodeId: name } })
  if (name.includes('.')) return link(name, hostPage(name))
  return link(name, servicePage(name))
}

function link(text: string, page: LinkProps): ReactNode {
  return (
    <Link className="link underlined" {...page}>
      {text}
    </Link>
  )
}

function servicePage(service: string): LinkProps {
  return { to: '/services/$service', params: { service } }
}

function deploysPage(project: string): LinkProps {
  return { to: '/projects/$project/deploys', params: { project } }
}

function tasksPage(project: string | undefined, { service, state }: AdvisedCommand['flags']): LinkProps {
  const search = { ...(state && { state }), ...(service && { method: service }) }
  return project === undefined
    ? { to: '/tasks', search }
    : { to: '/projects/$project/tasks', params: { project }, search }
}

function hostPage(host: string): LinkProps {
  return { to: '/hosts', search: { host } }
}
