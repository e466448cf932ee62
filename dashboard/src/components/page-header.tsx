import { Link, type LinkProps } from '@tanstack/react-router'
import { createContext, type ReactNode, useContext } from 'react'
import { Mark } from './state.tsx'
import type { Tone } from './tone.ts'

/** True where the page already has its title, so that further headers are smaller. */
export const IsSubheader = createContext(false)

/** Page header. It is coloured only when something needs attention. */
export function PageHeader(props: {
  title: string
  /** Status icon before the title. `bad` and `warn` also colour the header, unless `isQuiet` is set. */
  tone?: Tone | undefined
  isQuiet?: boolean | undefined
  /** Text shown after the title in regular font weight. It usually contains a duration. */
  since?: ReactNode
  /** Breadcrumb link to the parent page. */
  crumb?: Pick<LinkProps, 'to' | 'params'> & { text: string; aside?: ReactNode }
  /** Shown next to the title. */
  action?: ReactNode
  lead?: ReactNode
  /** Action buttons, primary first. */
  actions?: ReactNode
  /** Rarely used or destructive buttons, shown at the far end. */
  apart?: ReactNode
  children?: ReactNode
}) {
  const { title, tone, since, crumb, action, lead, actions, apart, children } = props
  const isFilled = (tone === 'bad' || tone === 'warn') && !props.isQuiet
  const Heading = useContext(IsSubheader) ? 'h2' : 'h1'
  return (
    <header className={isFilled ? `band band-${tone}` : 'band'}>
      {crumb && (
        <p className="crumb">
          <Link {...({ to: crumb.to, params: crumb.params } as LinkProps)}>{crumb.text} /</Link>
          {crumb.aside}
        </p>
      )}
      <div className="title-row">
        <Heading className="headline">
          {tone && <Mark tone={tone} />}
          <span>
            {title} {since !== undefined && <span className={isFilled ? `for ${tone}` : 'for muted'}>{since}</span>}
          </span>
        </Heading>
        {action}
      </div>
      {lead !== undefined && <div className={isFilled ? 'lead' : 'lead muted'}>{lead}</div>}
      {children}
      {(actions !== undefined || apart !== undefined) && (
        <div className="acts">
          {actions}
          <span className="apart" />
          {apart}
        </div>
      )}
    </header>
  )
}
