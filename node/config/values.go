package config

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
)

// assign stores a TOML value in a field. It accepts any unambiguous spelling: a number or a boolean in
// quotes, or a single string for a list.
func assign(field, v any) (err error) {
	switch f := field.(type) {
	case *bool:
		*f, err = boolOf(v)
	case *int:
		*f, err = intOf(v)
	case *[]string:
		*f, err = stringsOf(v)
	case *[]netip.Prefix:
		var all []string
		if all, err = stringsOf(v); err == nil {
			*f, err = prefixes(all)
		}
	case *Reserve:
		if s, ok := v.(string); ok && strings.EqualFold(s, "auto") {
			*f = Reserve{Auto: true}
			return nil
		}
		*f = Reserve{}
		return assign(&f.Size, v)
	case *Size:
		if n, ok := v.(int64); ok && n >= 0 {
			*f = Size(n)
			return nil
		}
		return assignText(f, v)
	case *Duration:
		if n, ok := v.(int64); ok {
			if n == 0 {
				*f = 0
				return nil
			}
			return fmt.Errorf(`%d of what? Write "%ds", "%dm", "%dh" or "%dd"`, n, n, n, n, n)
		}
		return assignText(f, v)
	default:
		return assignText(f, v)
	}
	return err
}

func boolOf(v any) (bool, error) {
	if b, ok := v.(bool); ok {
		return b, nil
	}
	s, ok := v.(string)
	if yes, known := boolWords[strings.ToLower(strings.TrimSpace(s))]; ok && known {
		return yes, nil
	}
	return false, fmt.Errorf("want true or false, not %s", asTyped(v))
}

var boolWords = map[string]bool{"true": true, "yes": true, "on": true, "false": false, "no": false, "off": false}

func intOf(v any) (int, error) {
	if n, ok := v.(int64); ok {
		return int(n), nil
	}
	if s, ok := v.(string); ok {
		if n, err := strconv.Atoi(strings.TrimSpace(s)); err == nil {
			return n, nil
		}
	}
	return 0, fmt.Errorf("want a whole number, not %s", asTyped(v))
}

// asTyped formats a value as the user wrote it.
func asTyped(v any) string {
	if s, ok := v.(string); ok {
		return strconv.Quote(s)
	}
	return fmt.Sprint(v)
}

func assignText(field, v any) (err error) {
	s, ok := v.(string)
	if !ok {
		return fmt.Errorf("want a string in quotes, not %v", v)
	}
	switch f := field.(type) {
	case *string:
		*f = s
	case *Jail:
		*f = Jail(s)
	case *Monitor:
		*f = Monitor(s)
	case *Duration:
		*f, err = ParseDuration(s)
	case *Size:
		*f, err = ParseSize(s)
	case *slog.Level:
		if err = oneOf(&s, "debug", "info", "warn", "error"); err == nil {
			err = f.UnmarshalText([]byte(s))
		}
	default:
		panic(fmt.Sprintf("option of type %T", field))
	}
	return err
}

func stringsOf(v any) ([]string, error) {
	if s, ok := v.(string); ok {
		return []string{s}, nil
	}
	list, ok := v.([]any)
	if !ok {
		return nil, fmt.Errorf(`want a list such as ["a", "b"], not %v`, v)
	}
	var all []string
	for _, e := range list {
		s, ok := e.(string)
		if !ok {
			return nil, fmt.Errorf("want strings in quotes, not %v", e)
		}
		all = append(all, s)
	}
	return all, nil
}

// explainSyntax explains a TOML syntax error. The usual cause is a value without quotes.
func explainSyntax(text string, wrong toml.ParseError) string {
	line := wrong.Position.Line
	all := strings.Split(text, "\n")
	if line < 1 || line > len(all) {
		return wrong.Message
	}
	key, value, ok := strings.Cut(all[line-1], "=")
	if !ok {
		return wrong.Message
	}
	key = strings.TrimSpace(key)
	value, _, _ = strings.Cut(value, " #")
	value = strings.TrimSpace(value)
	if value == "" || strings.ContainsAny(value, "\"'[]{}=") || !parses(key+" = 1") || parses(key+" = "+value) {
		return wrong.Message
	}
	if _, known := boolWords[strings.ToLower(value)]; known {
		return fmt.Sprintf("%s: want true or false, not %s", key, value)
	}
	return fmt.Sprintf("%s: put it in quotes: %s = %q", key, key, value)
}

func parses(line string) bool {
	var v map[string]any
	_, err := toml.Decode(line, &v)
	return err == nil
}
