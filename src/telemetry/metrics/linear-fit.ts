/**
 * Fits a straight line to the points by least squares.
 * @returns `slope`, which is 0 if there are fewer than two distinct x values, and `span`, the range of x
 */
export function linearFit(points: readonly (readonly [x: number, y: number])[]): { slope: number; span: number } {
  const count = Math.max(1, points.length)
  const meanX = points.reduce((sum, [x]) => sum + x, 0) / count
  const meanY = points.reduce((sum, [, y]) => sum + y, 0) / count
  let products = 0
  let squares = 0
  let min = Number.POSITIVE_INFINITY
  let max = Number.NEGATIVE_INFINITY
  for (const [x, y] of points) {
    products += (x - meanX) * (y - meanY)
    squares += (x - meanX) ** 2
    min = Math.min(min, x)
    max = Math.max(max, x)
  }
  return squares > 0 ? { slope: products / squares, span: max - min } : { slope: 0, span: 0 }
}
