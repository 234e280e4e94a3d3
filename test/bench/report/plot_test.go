package report

import (
	"fmt"
	"strings"
)

// bar is one of the plot.
type bar struct {
	group, name string
	perSecond   float64
}

// plot draws the bars, each group on a scale of its own. It can be read on a light and on
// a dark page.
func plot(bars []bar) string {
	svg := new(strings.Builder)
	const height, width = 18, 360
	fmt.Fprintf(svg, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 %d" font-family="sans-serif" font-size="12">
<style>text { fill: #333 } rect { fill: #9ab } .ours { fill: #c33 }
@media (prefers-color-scheme: dark) { text { fill: #ddd } rect { fill: #678 } .ours { fill: #e66 } }</style>
`, height*(len(bars)+len(crowds)+1))
	y, group := 0, ""
	most := make(map[string]float64) // by group
	for _, one := range bars {
		most[one.group] = max(most[one.group], one.perSecond)
	}
	for _, one := range bars {
		if one.group != group {
			group = one.group
			y += height
			fmt.Fprintf(svg, "<text x=\"4\" y=\"%d\" font-weight=\"bold\">%s</text>\n", y, group)
		}
		class := ""
		if one.name == "redlock" {
			class = ` class="ours"`
		}
		y += height
		length := one.perSecond / most[group] * width
		fmt.Fprintf(svg, `<text x="150" y="%d" text-anchor="end">%s</text>`, y, one.name)
		fmt.Fprintf(svg, `<rect%s x="158" y="%d" width="%.0f" height="12"/>`, class, y-10, length)
		fmt.Fprintf(svg, "<text x=\"%.0f\" y=\"%d\">%.0f</text>\n", 164+length, y, one.perSecond)
	}
	return svg.String() + "</svg>\n"
}
