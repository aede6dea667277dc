package verdict

import (
	"embed"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
)

// A Case is a recorded split brain.
type Case struct {
	Name  string `json:"-"`
	About string `json:"about"` // what had happened
	Facts Facts  `json:"facts"`
}

//go:embed cases/*.json
var recorded embed.FS

// Cases returns the built-in cases for testing a program, one for each of Classes.
func Cases() ([]Case, error) {
	var all []Case
	for _, class := range Classes {
		name := string(class)
		text, err := recorded.ReadFile("cases/" + name + ".json")
		if err != nil {
			return nil, err
		}
		c, err := ReadCase(name, text)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// ReadCase reads a case, or facts alone as a program gets them.
func ReadCase(file string, text []byte) (Case, error) {
	c := Case{Name: strings.TrimSuffix(filepath.Base(file), ".json")}
	err := json.Unmarshal(text, &c)
	if err == nil && c.Facts.Schema == "" {
		err = json.Unmarshal(text, &c.Facts)
	}
	if err == nil && c.Facts.Schema != Schema {
		err = fmt.Errorf("its schema is %q, and must be %q", c.Facts.Schema, Schema)
	}
	if err == nil && len(c.Facts.Sides) < 2 {
		err = fmt.Errorf("facts of %d sides only", len(c.Facts.Sides))
	}
	if err != nil {
		return Case{}, fmt.Errorf("read case %s: %w", file, err)
	}
	return c, nil
}
