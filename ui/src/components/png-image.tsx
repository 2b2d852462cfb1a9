import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";

/**
 * Draws a base64-encoded PNG on a canvas, because the Content Security Policy forbids data: URLs for images. Without
 * `label`, it is decorative.
 */
export function PngImage({ png, label }: { png: string; label?: string }): JSX.Element {
  const elementRef = useRef<HTMLCanvasElement>(null);
  useEffect(() => {
    const bytes = Uint8Array.from(atob(png), (char) => char.charCodeAt(0));
    void createImageBitmap(new Blob([bytes])).then((bitmap) => {
      const canvas = elementRef.current;
      if (!canvas) return;
      [canvas.width, canvas.height] = [bitmap.width, bitmap.height];
      canvas.getContext("2d")?.drawImage(bitmap, 0, 0);
    });
  }, [png]);
  return <canvas ref={elementRef} role={label ? "img" : undefined} aria-label={label} />;
}
