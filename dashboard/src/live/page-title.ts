import { useRouterState } from '@tanstack/react-router'
import { useEffect } from 'react'
import type { Tone } from '../components/tone.ts'

const NAMES: Record<string, string> = {
  '': 'Projects',
  new: 'New project',
  cluster: 'Cluster',
  backups: 'Backups',
  tasks: 'Tasks',
  nodes: 'Nodes',
  services: 'Services',
  hosts: 'Hosts',
  logs: 'Logs',
  updates: 'Updates',
  certificates: 'Certificates',
  events: 'Events',
  people: 'Users',
  settings: 'Your account',
}

/** Favicons with the shapes of the status icons, in colours that work on light and dark tabs. */
const ICONS: Record<Exclude<Tone, 'busy'>, string> = {
  ok: '<circle cx="8" cy="8" r="6.5" fill="#2f9e6a"/>',
  warn: '<path d="M8 1 15.5 15H.5z" fill="#d9931e"/>',
  bad: '<path d="M2.5 2.5l11 11M13.5 2.5l-11 11" stroke="#e5484d" stroke-width="3.4"/>',
  off: '<circle cx="8" cy="8" r="5.6" fill="none" stroke="#8b8d98" stroke-width="2.4"/>',
}

/** Sets the tab's favicon and title: the number of urgent problems, the page and the cluster. */
export function usePageTitle(cluster: string | undefined, urgent: number, tone: keyof typeof ICONS): void {
  const path = useRouterState({ select: ({ location }) => location.pathname })
  useEffect(() => {
    const [page = '', item] = path.split('/').filter(Boolean)
    const place = item === undefined ? NAMES[page] : decodeURIComponent(item)
    document.title = [`${urgent > 0 ? `(${urgent}) ` : ''}${place ?? 'P2P Core'}`, cluster ?? 'P2P Core'].join(' · ')
  }, [path, cluster, urgent])
  useEffect(() => {
    const link = document.querySelector<HTMLLinkElement>('link[rel=icon]')
    const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${ICONS[tone]}</svg>`
    if (link) link.href = `data:image/svg+xml,${encodeURIComponent(svg)}`
  }, [tone])
}
