import { type ReactNode, useEffect, useRef } from 'react'

/** A drop-down for rarely used or destructive buttons. The buttons stay mounted while it is closed, so their dialogs can stay open. */
export function MoreMenu({ children }: { children: ReactNode }) {
  const ref = useRef<HTMLDetailsElement>(null)
  useEffect(() => {
    const close = (event: Event): void => {
      const menu = ref.current
      if (!menu?.open || (event instanceof KeyboardEvent && event.key !== 'Escape')) return
      // Stay open behind a dialog, so that the button that opened it can get the focus back.
      const isInUse = event.target instanceof Element && event.target.closest('dialog')
      const isInside = event.type === 'pointerdown' && event.target instanceof Node && menu.contains(event.target)
      if (isInUse || isInside) return
      menu.open = false
      if (event.type === 'keydown') menu.querySelector('summary')?.focus()
    }
    document.addEventListener('pointerdown', close)
    document.addEventListener('keydown', close)
    return () => {
      document.removeEventListener('pointerdown', close)
      document.removeEventListener('keydown', close)
    }
  }, [])
  return (
    <details className="more" ref={ref}>
      <summary className="button">More actions</summary>
      <div className="more-items">{children}</div>
    </details>
  )
}
