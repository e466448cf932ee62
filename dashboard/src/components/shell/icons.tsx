/* Icons are drawn on a 16 × 16 grid in the current text colour. */
import type { ReactNode } from 'react'

function Icon({ children }: { children: ReactNode }) {
  return (
    <svg width="16" height="16" viewBox="0 0 16 16" fill="none" stroke="currentColor" strokeWidth="1.4" aria-hidden>
      {children}
    </svg>
  )
}

export const OverviewIcon = () => (
  <Icon>
    <path d="M2.5 2.5h4.5v6H2.5zM9 2.5h4.5v3H9zM9 7.5h4.5v6H9zM2.5 10.5h4.5v3H2.5z" />
  </Icon>
)
export const NodesIcon = () => (
  <Icon>
    <path d="M2.5 3h11v4h-11zM2.5 9h11v4h-11zM5 5h.01M5 11h.01" strokeLinecap="round" />
  </Icon>
)
export const ServicesIcon = () => (
  <Icon>
    <path d="M8 1.8 13.5 5v6L8 14.2 2.5 11V5zM2.5 5 8 8.2 13.5 5M8 8.2v6" strokeLinejoin="round" />
  </Icon>
)
export const LogsIcon = () => (
  <Icon>
    <path d="M2.5 4h11M2.5 8h7M2.5 12h9" strokeLinecap="round" />
  </Icon>
)
export const TasksIcon = () => (
  <Icon>
    <path
      d="m2.5 4.5 1.3 1.3L6 3.3M8.5 4.5h5m-11 6.5 1.3 1.3L6 9.8M8.5 11h5"
      strokeLinecap="round"
      strokeLinejoin="round"
    />
  </Icon>
)
export const CertificatesIcon = () => (
  <Icon>
    <path d="M8 1.8 13 4v4c0 3-2.2 5.2-5 6.2C5.2 13.2 3 11 3 8V4z M5.8 8l1.6 1.6L10.4 6.5" strokeLinejoin="round" />
  </Icon>
)
export const UpdatesIcon = () => (
  <Icon>
    <path d="M8 13.5v-11M3.8 6.7 8 2.5l4.2 4.2M3 13.5h10" strokeLinecap="round" strokeLinejoin="round" />
  </Icon>
)
export const EventsIcon = () => (
  <Icon>
    <circle cx="8" cy="8" r="5.7" />
    <path d="M8 4.8V8l2.2 1.5" strokeLinecap="round" />
  </Icon>
)
export const HostsIcon = () => (
  <Icon>
    <circle cx="8" cy="8" r="5.7" />
    <path d="M2.3 8h11.4M8 2.3c2 1.7 2.6 3.6 2.6 5.7S10 12 8 13.7C6 12 5.4 10.1 5.4 8S6 4 8 2.3z" />
  </Icon>
)
export const SunIcon = () => (
  <Icon>
    <circle cx="8" cy="8" r="2.8" />
    <path
      d="M8 1.5v1.6M8 12.9v1.6M1.5 8h1.6M12.9 8h1.6M3.4 3.4l1.1 1.1M11.5 11.5l1.1 1.1M12.6 3.4l-1.1 1.1M4.5 11.5l-1.1 1.1"
      strokeLinecap="round"
    />
  </Icon>
)
export const MoonIcon = () => (
  <Icon>
    <path d="M13.2 9.6A5.6 5.6 0 0 1 6.4 2.8a5.6 5.6 0 1 0 6.8 6.8z" strokeLinejoin="round" />
  </Icon>
)
export const UsersIcon = () => (
  <Icon>
    <path
      d="M6 8a2.6 2.6 0 1 0 0-5.2A2.6 2.6 0 0 0 6 8zM1.6 13.4c.4-2.4 2.2-3.6 4.4-3.6s4 1.2 4.4 3.6M10.6 3.2a2.4 2.4 0 0 1 0 4.5M12 10.2c1.3.5 2.2 1.6 2.5 3.2"
      strokeLinecap="round"
    />
  </Icon>
)
export const MoreIcon = () => (
  <Icon>
    <path d="M3.5 8h.01M8 8h.01M12.5 8h.01" strokeLinecap="round" strokeWidth="2.4" />
  </Icon>
)
export const SignOutIcon = () => (
  <Icon>
    <path d="M6.5 2.5h-4v11h4M6 8h8M11 5l3 3-3 3" strokeLinecap="round" strokeLinejoin="round" />
  </Icon>
)
export const ProjectsIcon = () => (
  <Icon>
    <path d="M2 3.5h4.2l1.5 1.8H14v7.2H2z" strokeLinejoin="round" />
  </Icon>
)
export const BackupsIcon = () => (
  <Icon>
    <path d="M2 3h12v3H2zM3 6v7h10V6M6.5 8.8h3" strokeLinecap="round" strokeLinejoin="round" />
  </Icon>
)
export const DatabaseIcon = () => (
  <Icon>
    <ellipse cx="8" cy="4" rx="5" ry="2" />
    <path d="M3 4v8a5 2 0 0 0 10 0V4M3 8a5 2 0 0 0 10 0" />
  </Icon>
)
