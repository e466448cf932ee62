import { Fragment } from 'react'
import { escapeInvisible } from '../visible-text.ts'
import type { Review } from './use-stored-file.ts'

type Service = Review['services'][number]

/** Shows what a proposed file runs, with the services that visitors reach first. */
export function ServiceCards({ services }: { services: readonly Service[] }) {
  const sorted = services.toSorted((a, b) => b.hosts.length - a.hosts.length)
  return (
    <ul className="service-cards" aria-label="Services">
      {sorted.map((service) => (
        <ServiceCard key={service.key} service={service} />
      ))}
    </ul>
  )
}

function ServiceCard({ service }: { service: Service }) {
  const facts = Object.entries({
    Address: service.hosts,
    Database: service.databases,
    Volumes: service.volumes.map((volume) => volume.replace(':', ' at ')),
    'Public files': service.public_paths,
    Release: service.release === undefined ? [] : [service.release],
  }).filter(([, values]) => values.length > 0)

  return (
    <li className="card" aria-label={escapeInvisible(service.key)}>
      <p>
        <b>{escapeInvisible(service.key)}</b> <span className="muted">{escapeInvisible(service.title)}</span>
      </p>
      {facts.length > 0 && (
        <dl className="facts">
          {facts.map(([name, values]) => (
            <Fragment key={name}>
              <dt>{name}</dt>
              <dd>{escapeInvisible(values.join(', '))}</dd>
            </Fragment>
          ))}
        </dl>
      )}
    </li>
  )
}
