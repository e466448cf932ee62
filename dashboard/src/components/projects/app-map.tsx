import { Link } from '@tanstack/react-router'
import { type ReactNode, useEffect, useRef, useState } from 'react'
import { parseUse } from '../../../../src/base/services/uses.ts'
import { isBucket, isDatabase } from '../../live/project-hosts.ts'
import { nodesOf, type ShownService } from '../../live/shown-service.ts'
import { hostState } from '../../live/use-hosts.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { formatAmount } from '../format.ts'
import { AddDatabaseButton } from '../project-file/add-database-button.tsx'
import { BackupsIcon, DatabaseIcon, EventsIcon, HostsIcon, ServicesIcon } from '../shell/icons.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'
import { codeText, Nodes } from './project-services.tsx'

/** The IDs of two boxes, of which the first uses the second. */
type Edge = [from: string, to: string]

function usedServices({ status }: ShownService): string[] {
  const { uses = {}, depends_on: dependencies = [] } = status?.deployment ?? {}
  return [...new Set([...Object.values(uses).map(parseUse), ...dependencies].map(({ service }) => service))]
}

const volumesOf = ({ status }: ShownService): string[] => [
  ...new Set(Object.values(status?.deployment.volumes ?? {}).map(({ name }) => name)),
]

/** Draws the open project: its domains, services, databases and volumes, what uses what, and where each runs. */
export function AppMap() {
  const { project: shown, services, sites } = useOpenProject()
  const { name: project, problems } = shown
  const isRouted = ({ name }: ShownService): number => Number(sites.some(({ service }) => service === name))
  const stores = services.filter((service) => isDatabase(service) || isBucket(service))
  const apps = services.filter((service) => !stores.includes(service)).sort((a, b) => isRouted(b) - isRouted(a))
  const volumes = [...new Set(services.flatMap(volumesOf))]
  const short = (name: string): string =>
    escapeInvisible(name.startsWith(`${project}-`) ? name.slice(project.length + 1) : name)
  // A line from a host to a bucket would pass behind the apps, and seem to end there.
  const appSites = sites.filter(({ service }) => !stores.some(({ name }) => name === service))
  const edges = [
    ...appSites.map(({ host, service = '' }): Edge => [`host ${host}`, service]),
    ...services.flatMap((service) =>
      [...usedServices(service), ...volumesOf(service).map((name) => `volume ${name}`)].map(
        (used): Edge => [service.name, used],
      ),
    ),
  ]
  const serviceBox = (service: ShownService) => {
    const { name, tone, word, status } = service
    const used = [...usedServices(service), ...volumesOf(service)]
    return (
      <Box
        key={name}
        id={name}
        tone={tone}
        icon={stores.includes(service) ? <DatabaseIcon /> : status?.job ? <EventsIcon /> : <ServicesIcon />}
      >
        <Link className="card-link" to="/services/$service" params={{ service: name }} aria-label={name}>
          {short(name)}
        </Link>
        <State tone={tone} word={word} />
        <p className="muted small">
          {codeText(service)}{' '}
          {nodesOf(service).length > 0 && (
            <>
              on <Nodes service={service} />
            </>
          )}
        </p>
        {used.length > 0 && <p className="muted small">Uses {used.map(short).join(', ')}</p>}
      </Box>
    )
  }
  return (
    <div className="map">
      <Edges edges={edges} />
      <Column title="Domains">
        {sites.map((site) => {
          const problem = problems.find(({ hosts }) => hosts.includes(site.host))
          const state = problem && !site.trouble ? { tone: problem.tone, word: 'has a problem' } : hostState(site)
          return (
            <Box key={site.host} id={`host ${site.host}`} tone={state.tone} icon={<HostsIcon />}>
              <Link
                className="card-link"
                to="/projects/$project/domains"
                params={{ project }}
                aria-label={`Domain ${site.host}`}
              >
                {escapeInvisible(site.host)}
              </Link>
              {/* Only the Domains tab checks that DNS sends visitors here. */}
              <State tone={state.tone} word={state.tone === 'ok' ? 'routed' : state.word} />
              <p className="muted small">
                {site.requests_per_s ? `${formatAmount(site.requests_per_s)} requests/s` : 'Routes'} to{' '}
                {short(site.service ?? '')}
              </p>
            </Box>
          )
        })}
        {sites.length === 0 && (
          <li className="drop muted">
            <Link to="/projects/$project/domains" params={{ project }}>
              No domain yet
            </Link>
          </li>
        )}
      </Column>
      <Column title="Services">{apps.map(serviceBox)}</Column>
      <Column title="Data" action={<AddDatabaseButton project={shown} />}>
        {stores.map(serviceBox)}
        {volumes.map((name) => {
          const user = services.find((service) => volumesOf(service).includes(name) && nodesOf(service).length > 0)
          return (
            <Box key={name} id={`volume ${name}`} tone="off" icon={<BackupsIcon />}>
              <Link className="card-link" to="/projects/$project/data" params={{ project }}>
                {escapeInvisible(name)}
              </Link>
              <p className="muted small">
                Volume{' '}
                {user && (
                  <>
                    on <Nodes service={user} />
                  </>
                )}
              </p>
            </Box>
          )
        })}
        {stores.length + volumes.length === 0 && (
          <li className="drop muted">
            <Link to="/projects/$project/data" params={{ project }}>
              No database or volume
            </Link>
          </li>
        )}
      </Column>
    </div>
  )
}

function Column({ title, action, children }: { title: string; action?: ReactNode; children: ReactNode }) {
  return (
    <div className="map-column">
      <h3>{title}</h3>
      <ul>{children}</ul>
      {action}
    </div>
  )
}

function Box({ id, tone, icon, children }: { id: string; tone: Tone; icon: ReactNode; children: ReactNode }) {
  return (
    <li className="card map-box" data-box={id} data-tone={tone}>
      {icon}
      <div>{children}</div>
    </li>
  )
}

/** CSS lays out the boxes, and the arrows follow them. The boxes say the same in words. */
function Edges({ edges }: { edges: Edge[] }) {
  const ref = useRef<SVGSVGElement>(null)
  const [paths, setPaths] = useState<string[]>([])
  useEffect(() => {
    const map = ref.current?.parentElement
    if (!map) return
    const boxes = new Map([...map.querySelectorAll<HTMLElement>('[data-box]')].map((box) => [box.dataset['box'], box]))
    const observer = new ResizeObserver(() =>
      setPaths(
        edges.flatMap((edge) => {
          const [from, to] = edge.map((id) => boxes.get(id))
          return from && to ? arrow(from, to) : []
        }),
      ),
    )
    for (const box of boxes.values()) observer.observe(box)
    return () => observer.disconnect()
  }, [edges])
  return (
    <svg ref={ref} className="map-edges" aria-hidden>
      {paths.map((path) => (
        <path key={path} d={path} />
      ))}
    </svg>
  )
}

/** Arrows end at the height of a box's title. */
const TITLE_PX = 23

function arrow(from: HTMLElement, to: HTMLElement): string {
  const right = from.offsetLeft + from.offsetWidth
  const start = from.offsetTop + TITLE_PX
  const x = to.offsetLeft - 1
  const y = to.offsetTop + TITLE_PX
  const middle = (right + x) / 2
  const head = `H${x}m-5 -4l5 4l-5 4`
  if (x > right) return `M${right} ${start}C${middle} ${start} ${middle} ${y} ${x - 8} ${y}${head}`
  // Within a column, and on a phone, the arrow runs beside the boxes.
  const turn = y > start ? 6 : -6
  return `M${from.offsetLeft} ${start + TITLE_PX}H${x - 10}q-6 0 -6 ${turn}V${y - turn}q0 ${turn} 6 ${turn}${head}`
}
