// Runs inside the dashboard for mod.rs.

/** Returns the relative luminance of a computed colour. @param {string} colour */
function luminance(colour) {
  const [red, green, blue] = (colour.match(/\d+/g) ?? [])
    .map((channel) => Number(channel) / 255)
    .map((value) => value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

/** @param {Element} element @returns {string} */
function background(element) {
  const colour = getComputedStyle(element).backgroundColor;
  const parent = element.parentElement;
  return colour.startsWith("rgba") && parent ? background(parent) : colour;
}

/** Lists overflow, a wrong colour scheme, and text below the WCAG AA contrast of 4.5. */
export function layoutFaults() {
  const faults = [];
  const { scrollWidth, clientWidth } = document.documentElement;
  if (scrollWidth > clientWidth) faults.push(`the page is ${scrollWidth} px wide`);
  const isDark = luminance(background(document.body)) < 0.5;
  if (isDark !== matchMedia("(prefers-color-scheme: dark)").matches) faults.push("wrong scheme");
  for (const element of document.body.querySelectorAll("*")) {
    const hasText = [...element.childNodes].some((node) => node.nodeValue?.trim());
    if (!hasText || !element.checkVisibility()) continue;
    const pair = [getComputedStyle(element).color, background(element)].map(luminance);
    const contrast = (Math.max(...pair) + 0.05) / (Math.min(...pair) + 0.05);
    if (!(contrast >= 4.5)) faults.push(`contrast ${contrast}: ${element.textContent}`);
  }
  return faults;
}
