/** focusPage takes the focus if it is nowhere, so that the keyboard and a screen reader continue in the page. */
export function focusPage(preferred?: Element | null): void {
  requestAnimationFrame(() => { // after a new page or dialog has taken it
    if (document.activeElement !== document.body) return
    const usable = preferred instanceof HTMLElement && preferred.isConnected && preferred !== document.body
    const target = usable ? preferred : document.getElementById('page')
    target?.focus({ preventScroll: true })
  })
}

/** showModal opens a dialog. Its result returns the focus, which a browser does not do for a dialog that is removed while open. */
export function showModal(dialog: HTMLDialogElement): () => void {
  const opener = document.activeElement
  dialog.showModal()
  return () => focusPage(opener)
}
