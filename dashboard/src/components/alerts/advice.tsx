import { Link, type LinkProps } from '@tanstack/react-router'
import { type AdvisedCommand, splitAdvice } from '../../live/split-advice.ts'
import { useCluster } from '../../live/use-live.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { RollBackButton } from '../deploy/roll-back.tsx'
import { useProjects } from '../../live/use-projects.ts'
import { RollBackProjectButton } from '../projects/roll-back-project.tsx'
import { DeployHeadButton } from '../repositories/push.tsx'
import { StartButton } from '../services/service-control.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Shows a remedy with links and buttons in place of its commands. Those that need a terminal stay text. */
export function Advice({ text }: { text: string }) {
  return splitAdvice(text).map((part, index) =>
    typeof part === 'string' ? escapeInvisible(part) : <Command key={index} {...part} />,
  )
}

function Command({ verb, name, flags: { grep: search, ...flags } }: AdvisedCommand) {
  const isNode = useCluster(({ nodes }) => nodes.some(({ node_id: id }) => id === name))
  const named = useProjects().data?.find((each) => ['rollback', 'history'].includes(verb) && each.name === name)
  const mayOperate = useMayOperate(named || verb.startsWith('repos') ? { project: name } : { service: name })
  const link = (text: string, target: LinkProps) => (
    <Link className="link underlined" {...target}>
      {text}
    </Link>
  )
  const service = { to: '/services/$service', params: { service: name } } as const
  const project = link(`the last push to ${name}`, { to: '/projects/$project/deploys', params: { project: name } })
  switch (verb) {
    case 'logs':
      return link(`the log of ${name || (flags['host'] ?? flags['node'] ?? 'the cluster')}`, {
        to: '/logs',
        search: { ...flags, ...(name && { service: name }), ...(search && { search }) },
      })
    case 'why':
      if (name === '') return link('the list of services', { to: '/services' })
      return link(
        name,
        isNode
          ? { to: '/nodes/$nodeId', params: { nodeId: name } }
          : name.includes('.')
            ? { to: '/hosts', search: { host: name } }
            : service,
      )
    case 'services':
    case 'history':
      return named
        ? link(`the deploys of ${name}`, { to: '/projects/$project/deploys', params: { project: name } })
        : link(name, service)
    case 'rollback':
      if (named) return mayOperate ? <RollBackProjectButton project={named} appearance="link" /> : 'ask an operator'
      return <RollBackButton service={name} appearance="link" fallback={link(`the history of ${name}`, service)} />
    case 'start':
      return mayOperate ? <StartButton service={name} appearance="link" /> : 'ask an operator'
    case 'backups run':
      return link(`the backups of ${name}`, { to: '/backups' })
    case 'hosts pause':
      return link(name, { to: '/hosts', search: { host: name } })
    case 'repos deploy':
      return mayOperate ? <DeployHeadButton text="Deploy again…" name={name} /> : 'ask an operator'
    case 'repos log':
    case 'repos approve':
      return project
    case 'repos':
      return link('the list of projects', { to: '/' })
    case 'nodes':
    case 'coordinators':
      return link('the list of nodes', { to: '/nodes' })
    case 'gateways':
      return link('the list of gateways', { to: '/hosts' })
    case 'top':
      return link('the graphs of the services', { to: '/services' })
    case 'ca':
      return link('the certificates', { to: '/certificates' })
    case 'tasks':
      return link('the tasks', { to: '/tasks' })
    case 'tasks retry --all':
      return link('the tasks to retry them', { to: '/tasks' })
    case 'alerts test':
      return link('the notification targets', { to: '/events', search: { view: 'alerts' } })
  }
}
