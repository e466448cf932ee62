import { ActionIcon, useComputedColorScheme, useMantineColorScheme } from '@mantine/core'
import { Link, Outlet, useRouterState } from '@tanstack/react-router'
import { type CSSProperties, useEffect, useRef, useState } from 'react'
import { hasRole } from '../../api/session.ts'
import type { ClusterView } from '../../live/cluster-view.ts'
import { usePageTitle } from '../../live/page-title.ts'
import { isQuiet, nodesWithProblems, type Problem, problemOfNode } from '../../live/problems.ts'
import { isUnhealthy, type ShownService } from '../../live/shown-service.ts'
import { useFailedRequest } from '../../live/use-failed-request.ts'
import { useServices } from '../../live/use-services.ts'
import { useCluster, useLive } from '../../live/use-live.ts'
import { useIsStatusKnown, useProblems } from '../../live/use-problems.ts'
import { ClusterChart, type NodeBar } from './cluster-chart.tsx'
import { Dialog } from '../dialog.tsx'
import { formatCount, timeOfDay, TIME_ZONE } from '../format.ts'
import {
  BackupsIcon,
  CertificatesIcon,
  EventsIcon,
  HostsIcon,
  SignOutIcon,
  LogsIcon,
  MoonIcon,
  MoreIcon,
  NodesIcon,
  OverviewIcon,
  ProjectsIcon,
  UsersIcon,
  ServicesIcon,
  SunIcon,
  TasksIcon,
  UpdatesIcon,
} from './icons.tsx'
import { usePending } from '../nodes/pending.tsx'
import { toneOf } from '../state.tsx'
import { useSeesCluster } from '../../live/use-rights.ts'
import { grantText } from '../../../../src/base/cluster/identity.ts'
import { PageHeader } from '../page-header.tsx'

/** Navigation links. Those after Cluster are its pages. */
const LINKS = [
  { to: '/', key: 'p', text: 'Projects', icon: <ProjectsIcon /> },
  { to: '/cluster', key: '1', text: 'Cluster', icon: <OverviewIcon /> },
  { to: '/nodes', key: '3', text: 'Nodes', icon: <NodesIcon /> },
  { to: '/services', key: '2', text: 'Services', icon: <ServicesIcon /> },
  { to: '/logs', key: '4', text: 'Logs', icon: <LogsIcon /> },
  { to: '/events', key: '5', text: 'Events', icon: <EventsIcon /> },
  { to: '/hosts', key: '6', text: 'Hosts', icon: <HostsIcon /> },
  { to: '/tasks', key: 't', text: 'Tasks', icon: <TasksIcon /> },
  { to: '/backups', key: 'b', text: 'Backups', icon: <BackupsIcon /> },
  { to: '/updates', key: '7', text: 'Updates', icon: <UpdatesIcon /> },
  { to: '/certificates', key: '8', text: 'Certificates', icon: <CertificatesIcon /> },
  { to: '/people', key: '9', text: 'Users', icon: <UsersIcon /> },
] as const
/** The pages that show nothing of a single project. */
const CLUSTER_PAGES = ['/updates', '/certificates']
/** Phones show this many links, and put the rest under "More". */
const TOP_LINKS = 2

/** Layout of every page: navigation, cluster status and connection status. */
export function Shell() {
  const { session } = useLive()
  const name = useCluster((view) => view.cluster?.name)
  const troubles = useProblems()
  const urgent = troubles.filter((trouble) => !isQuiet(trouble))
  const bad = urgent.filter(({ tone }) => tone === 'bad').length
  const isKnown = useIsStatusKnown()
  const isInProject = useRouterState({ select: ({ location }) => /^\/(projects|new)\b/.test(location.pathname) })
  const [isHelpOpen, setHelpOpen] = useState(false)
  const [isOpen, setOpen] = useState(false)
  usePageTitle(name, bad, !isKnown ? 'off' : bad > 0 ? 'bad' : urgent.length > 0 ? 'warn' : 'ok')
  useKeys(() => setHelpOpen(true))
  const needs = badgesOf(useServices(), urgent, usePending().length)
  const hidden = useSeesCluster() ? [] : CLUSTER_PAGES
  const isHidden = useRouterState({ select: ({ matches }) => matches.some(({ routeId }) => hidden.includes(routeId)) })
  const links = LINKS.filter(({ to }) => (to === '/people' ? hasRole(session.me, 'admin') : !hidden.includes(to)))
  return (
    <div className="shell">
      <a className="skip" href="#main">
        Skip to content
      </a>
      <header
        className="nav"
        data-open={isOpen}
        onClick={(event) => isOpen && event.target instanceof Element && event.target.closest('a') && setOpen(false)}
      >
        <Brand name={name} troubles={urgent} />
        <nav className="nav-links" aria-label="Pages">
          {links.map(({ to, key, text, icon }, index) => (
            <Link
              key={to}
              to={to}
              className={`nav-link ${index >= TOP_LINKS ? 'nav-child' : ''}`}
              {...(to === '/' && isInProject && { 'data-status': 'active' })}
              style={{ '--from-below': links.length - index } as CSSProperties}
              activeOptions={{ exact: to === '/', includeSearch: false }}
              title={`${text} (${key})`}
              aria-keyshortcuts={key}
              {...(needs[to] && { 'aria-description': `${needs[to].count} need attention` })}
            >
              {icon}
              <span>{text}</span>
              <Count {...needs[to]} />
            </Link>
          ))}
          <button type="button" className="nav-more" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            <MoreIcon />
            More
          </button>
        </nav>
        <span className="nav-zone">Times in {TIME_ZONE.replaceAll('_', ' ')}</span>
        <Footer />
      </header>
      <ConnectionBanner />
      <main className="main" id="main" tabIndex={-1} onClick={() => setOpen(false)}>
        {isHidden ? (
          <PageHeader
            title="No access"
            lead="This page is about the whole cluster, and your account is limited to projects."
          />
        ) : (
          <Outlet />
        )}
      </main>
      <Dialog title="Keyboard shortcuts" isOpen={isHelpOpen} onClose={() => setHelpOpen(false)}>
        <dl className="facts">
          {links.map(({ key, text }) => (
            <KeyRow key={text} keys={key} what={text} />
          ))}
          <KeyRow keys="/" what="Search this page, or open the logs" />
          <KeyRow keys="?" what="Show this list" />
          <KeyRow keys="Enter ↑ ↓" what="Logs: open a line, move between lines" />
          <KeyRow keys="← → Enter" what="Graphs: step through values, open the logs at that time" />
        </dl>
      </Dialog>
    </div>
  )
}

interface Badge {
  count: number
  tone: 'bad' | 'warn'
}

/** Returns the badge for each navigation link. */
function badgesOf(
  services: readonly ShownService[],
  urgent: readonly Problem[],
  waiting: number,
): Record<string, Badge | undefined> {
  const need = (count: number, items: readonly { tone: string }[]): Badge | undefined =>
    count === 0 ? undefined : { count, tone: items.some(({ tone }) => tone === 'bad') ? 'bad' : 'warn' }
  const unhealthy = services.filter(isUnhealthy)
  const ofNodes = urgent.filter(({ node }) => node !== undefined)
  return {
    '/cluster': need(urgent.length + waiting, urgent),
    '/services': need(unhealthy.length, unhealthy),
    '/nodes': need(nodesWithProblems(urgent).length + waiting, ofNodes),
  }
}

function Count({ count, tone }: Partial<Badge>) {
  if (count === undefined) return null
  return (
    <span className={`count ${tone}`} aria-hidden>
      {count}
    </span>
  )
}

const CONNECTIONS: Record<ClusterView['connection'], { word: string; title: string }> = {
  connecting: { word: 'connecting', title: 'Connecting to the node' },
  live: { word: 'live', title: 'Receiving live updates' },
  polling: { word: 'polling', title: 'WebSocket unavailable; polling every 4 s' },
  offline: { word: 'disconnected', title: 'Cannot reach the node; retrying automatically' },
}

/** The logo, which is a live chart of the cluster and links to the Nodes page. */
function Brand({ name, troubles }: { name: string | undefined; troubles: readonly Problem[] }) {
  const nodes = useCluster((view) => view.nodes)
  const metrics = useCluster((view) => view.metrics)
  const connection = useCluster((view) => view.connection)
  const pending = usePending()
  const members = nodes.filter(({ status }) => status !== 'left')
  const { word, title } = CONNECTIONS[connection]
  const bars = [
    ...members.map(
      ({ node_id: id, status }): NodeBar => ({
        id,
        busyPercent: metrics[id]?.cpu_percent,
        tone: problemOfNode(troubles, id)?.tone ?? toneOf(status),
        state: 'here',
      }),
    ),
    ...pending.map(({ request_id: id }): NodeBar => ({ id, busyPercent: undefined, tone: 'off', state: 'waits' })),
  ]
  return (
    <Link to="/nodes" className="brand" title={title}>
      <b>P2P Core</b>
      <ClusterChart bars={bars} isOffline={connection === 'offline'} />
      <span className="brand-name small" data-connection={connection}>
        {[name, members.length > 0 ? formatCount(members.length, 'node') : undefined].filter(Boolean).join(' · ')}
        {name !== undefined && ', '}
        {word}
      </span>
    </Link>
  )
}

function KeyRow({ keys, what }: { keys: string; what: string }) {
  return (
    <>
      <dt>
        {keys.split(' ').map((key) => (
          <kbd key={key}>{key}</kbd>
        ))}
      </dt>
      <dd>{what}</dd>
    </>
  )
}

function Footer() {
  const { session, logout } = useLive()
  const { setColorScheme } = useMantineColorScheme()
  const scheme = useComputedColorScheme('light')
  return (
    <div className="nav-foot">
      <Link to="/settings" className="who" title={`Your account: ${session.me.name}, ${grantText(session.me)}`}>
        <b>{session.me.name}</b>
        <span className="hidden-text">, your account</span>
      </Link>
      <ActionIcon
        variant="subtle"
        color="gray"
        aria-label={scheme === 'dark' ? 'Light theme' : 'Dark theme'}
        onClick={() => setColorScheme(scheme === 'dark' ? 'light' : 'dark')}
      >
        {scheme === 'dark' ? <SunIcon /> : <MoonIcon />}
      </ActionIcon>
      <ActionIcon variant="subtle" color="gray" aria-label="Sign out" onClick={logout}>
        <SignOutIcon />
      </ActionIcon>
    </div>
  )
}

const BACK_SHOWN_MS = 4_000

function ConnectionBanner() {
  const connection = useCluster((view) => view.connection)
  const isLoaded = useCluster((view) => view.isLoaded)
  const heardAt = useCluster((view) => view.heardAt)
  const failure = useFailedRequest()
  const isBack = useJustReconnected(connection)
  return (
    <div className="banners" aria-live="polite">
      {connection === 'offline' && (
        <div className="banner">
          <b>Disconnected.</b>{' '}
          {isLoaded ? (
            <>Showing data from {timeOfDay(new Date(heardAt).toISOString()).slice(0, 8)}. Reconnecting…</>
          ) : (
            'Reconnecting…'
          )}
        </div>
      )}
      {connection !== 'offline' && failure !== undefined && (
        <div className="banner">
          <b>Part of this page is missing or out of date.</b> {failure}
        </div>
      )}
      {isBack && failure === undefined && <div className="banner banner-ok">Reconnected. The data is up to date.</div>}
    </div>
  )
}

/** Returns true for a few seconds after the connection is restored. */
function useJustReconnected(connection: ClusterView['connection']): boolean {
  const [isBack, setBack] = useState(false)
  const before = useRef(connection)
  useEffect(() => {
    const wasOffline = before.current === 'offline'
    before.current = connection
    if (!wasOffline || connection === 'offline') {
      setBack(false)
      return
    }
    setBack(true)
    const timer = setTimeout(() => setBack(false), BACK_SHOWN_MS)
    return () => clearTimeout(timer)
  }, [connection])
  return isBack
}

/** Handles keyboard shortcuts unless the user is typing: digits open pages, `/` focuses the search and `?` shows help. */
function useKeys(onHelp: () => void): void {
  const path = useRouterState({ select: ({ location }) => location.pathname })
  const help = useRef(onHelp)
  help.current = onHelp
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, [role=dialog]')
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return
      if (event.key === '?') help.current()
      const search = event.key === '/' ? document.querySelector<HTMLInputElement>('input[type=search]') : null
      if (search) {
        event.preventDefault()
        search.focus()
        return
      }
      const chosen = event.key === '/' ? '[href$="/logs"]' : `[aria-keyshortcuts="${CSS.escape(event.key)}"]`
      const link = document.querySelector<HTMLAnchorElement>(`.nav-link${chosen}`)
      link?.click()
    }
    document.addEventListener('keydown', onKey)
    return () => {
      document.removeEventListener('keydown', onKey)
    }
  }, [])
  // After navigation, move both the scroll position and the screen reader's focus to the top of the page.
  const isFirst = useRef(true)
  useEffect(() => {
    if (isFirst.current) {
      isFirst.current = false
      return
    }
    const main = document.getElementById('main')
    main?.scrollTo(0, 0)
    main?.focus({ preventScroll: true })
  }, [path])
}
