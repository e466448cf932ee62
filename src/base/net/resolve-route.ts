/** Values for the `{…}` placeholders and the query string of a route. */
export interface RouteValues {
  params?: Readonly<Record<string, string>>
  /** Parameters whose value is `undefined` are omitted. */
  query?: Readonly<Record<string, string | number | boolean | undefined>>
}

/**
 * Returns the method and the percent-encoded path, with query string, for a route such as `PUT /api/gateways/{id}`.
 * @throws {TypeError} if a placeholder has no value
 */
export function resolveRoute(
  route: string,
  { params = {}, query = {} }: RouteValues = {},
): { method: 'GET' | 'POST' | 'PUT' | 'DELETE'; path: string } {
  const [method, template] = route.split(' ') as ['GET' | 'POST' | 'PUT' | 'DELETE', string]
  const path = template.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = params[name]
    if (value === undefined) throw new TypeError(`Missing path parameter "${name}" for ${route}`)
    return encodeURIComponent(value)
  })
  const search = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) if (value !== undefined) search.set(name, String(value))
  return { method, path: search.size === 0 ? path : `${path}?${search.toString()}` }
}
